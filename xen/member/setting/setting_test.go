package setting

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestEveryRowIsComplete(t *testing.T) {
	for _, s := range In(^Scope(0)) {
		require.Same(t, s, Find(^Scope(0), s.Name), "%s is declared twice", s.Name)
		require.True(t, s.Scope == Pool || s.Scope&Pool == 0, "%s would be stored in two places", s.Name)
		require.Regexp(t, `^[A-Z].*\.$`, s.Help, s.Name)
		require.NotEmpty(t, s.Type.Range, s.Name)
		if s.Default != "" {
			_, err := s.Parse(s.Default)
			require.NoError(t, err, s.Name)
		}
	}
}

func TestFieldsOfReleasedRequests(t *testing.T) {
	for _, c := range []struct {
		name, value string
		request     proto.Message
		read        string
	}{
		{"failure-detection", "500", &v1.PoolSettings{FailureDetectionMs: new(uint32(500))}, "500ms"},
		{"failure-detection", Reset, &v1.PoolSettings{FailureDetectionMs: new(uint32(0))}, Reset},
		{"latency-target", "2s", &v1.Set{LatencyTargetMs: new(uint32(2000))}, "2000ms"},
		{"latency-target", "auto", &v1.Set{LatencyTargetMs: new(uint32(0))}, Reset},
		{"checkpoint-method", "cooperative", &v1.Set{CheckpointMethod: new("cooperative")}, "cooperative"},
		{"checkpoint-method", Reset, &v1.Set{CheckpointMethod: new("")}, Reset},
	} {
		s, request := Find(Pool|VM, c.name), c.request.ProtoReflect().New().Interface()
		require.Empty(t, s.FromField(request))
		require.NoError(t, s.SetField(request, c.value))
		require.True(t, proto.Equal(c.request, request), "%s=%s gives %v", c.name, c.value, request)
		require.Equal(t, c.read, s.FromField(request))
	}
	require.Empty(t, Find(VM, "latency-target").FromField((*v1.Set)(nil)))
}

func TestValuesAreSentAndStoredAsEarlierReleasesSpellThem(t *testing.T) {
	for _, c := range []struct{ name, given, want string }{
		{"backup-every", "7d", "168h"}, {"repair", "30d", "720h"}, {"alert.repeat", "1.5d", "36h"}, {"alert.repeat", "off", "off"},
		{"alert.after", "60s", "60s"}, {"memory", "4096", "4GiB"}, {"memory", "1.5 gb", "1536MiB"}, {"level", "auto-restart", "restart"},
		{"level", "HA", "ha"}, {"backup-every", "daily", "24h"}, {"backup-every", "1w", "168h"}, {"snapshot-expiry", "7D", "168h"},
		{"snapshot-expiry", "never", "off"}, {"report.at", "Off", "off"}, {"backup-to", "never", "never"}, {"backup-to", "off", "off"},
	} {
		s := Find(^Scope(0), c.name)
		stored, err := s.Parse(c.given)
		require.NoError(t, err)
		require.Equal(t, c.want, stored)
		require.Equal(t, c.want, s.Type.Respell(c.given))
	}
}

func FuzzStoredValuesParseToThemselves(f *testing.F) {
	for i := range Table {
		f.Add(uint8(i), Table[i].Default)
		f.Add(uint8(i), "120s")
	}
	f.Fuzz(func(t *testing.T, i uint8, value string) {
		s := &Table[int(i)%len(Table)]
		if stored, err := s.Parse(value); err == nil && stored != "" {
			again, err := s.Parse(stored)
			require.NoError(t, err)
			require.Equal(t, stored, again)
		}
	})
}

package pkg

import (
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/metrics"
	"holdfast/xen/testbed/daemontest"
)

// ask returns what a member answers to whoever watches it.
func ask(m *daemontest.Member, path string) (int, string) {
	answer := httptest.NewRecorder()
	m.Monitor.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, path, nil))
	return answer.Code, answer.Body.String()
}

var (
	metric = regexp.MustCompile(`holdfast_\w+`)
	sample = regexp.MustCompile(`(?m)^(holdfast_\w+)\{(.*)\} \S+$`)
	label  = regexp.MustCompile(`(\w+)="`)
	named  = regexp.MustCompile(`\$labels\.(\w+)`)
	groups = regexp.MustCompile(`(?:by|on) \(([^)]*)\)`)
)

// TestAlertsUseMetricsThatExist: each rule, and each panel of the dashboard, asks for metrics that a member has, by labels that they have.
func TestAlertsUseMetricsThatExist(t *testing.T) {
	daemontest.Virtual(t, testAlertsUseMetricsThatExist)
}

func testAlertsUseMetricsThatExist(t *testing.T) {
	p := daemontest.Start(t)
	code, text := ask(p.W, "/health")
	require.Equal(t, http.StatusOK, code)
	require.Equal(t, "Any one host may fail, but no VM is protected yet.\n", text)
	p.A.Protect("db", "ft")
	p.W.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Vms[0].State == v1.VM_REDUNDANT })

	code, text = ask(p.W, "/metrics")
	require.Equal(t, http.StatusOK, code)
	for _, line := range []string{
		`holdfast_vm_up{pool="plant",vm="db",level="ft"} 1`, `holdfast_vm_redundant{pool="plant",vm="db",level="ft"} 1`, `holdfast_quorum{pool="plant"} 1`,
		`holdfast_pool_survives_host_loss{pool="plant"} 1`, `holdfast_member_heard{pool="plant",member="a"} 1`, "# TYPE holdfast_vm_up gauge",
	} {
		require.Contains(t, text, line+"\n")
	}
	_, there := ask(p.A, "/metrics")
	require.Contains(t, there, `holdfast_vm_pause_seconds_count{pool="plant",vm="db"}`)

	labels := map[string]string{ // what is wrong in no pool of a test
		"holdfast_out_of_service": "pool,component,host",
		// TestHungToolstackOnTheSecondary in cmd/holdfast/operate reads this one.
		"holdfast_component_failed": "pool,component,member,name,peer",
		// This pool has no backup schedule. TestOverdueBackup in cmd/holdfast/operate reads this one.
		"holdfast_vm_backup_overdue": "pool,vm",
		// This pool has no recovery copy. TestSiteLoss in cmd/holdfast/operate reads these two.
		"holdfast_vm_recovery_point_age_seconds":    "pool,vm,host",
		"holdfast_vm_recovery_point_target_seconds": "pool,vm,host",
	}
	for _, found := range sample.FindAllStringSubmatch(text+there+rareMetrics(), -1) {
		for _, l := range label.FindAllStringSubmatch(found[2], -1) {
			labels[found[1]] += "," + l[1]
		}
	}
	checkDashboard(t, labels)
	for name, rule := range rules(t) {
		for _, m := range metric.FindAllString(rule.Expr, -1) {
			require.Contains(t, labels, m, "%s asks for a metric that nobody has", name)
			for _, group := range groups.FindAllStringSubmatch(rule.Expr, -1) {
				for l := range strings.SplitSeq(group[1], ", ") {
					require.True(t, strings.Contains(labels[m], l) || strings.Count(rule.Expr, "holdfast_") > 1, "%s: %s has no label %s", name, m, l)
				}
			}
		}
		for _, l := range named.FindAllStringSubmatch(rule.Annotations["summary"], -1) {
			require.Contains(t, groups.FindStringSubmatch(rule.Expr)[1], l[1], "%s names a label that its rule drops", name)
		}
		require.Contains(t, rule.Annotations["summary"], "holdfast ", "%s names no command", name)
	}

	p.A.Stop()
	p.B.Stop()
	p.W.Await(func(s *v1.StatusResponse) bool { return !s.Majority })
	code, text = ask(p.W, "/health")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Contains(t, text, "w has no quorum")
	_, text = ask(p.W, "/metrics")
	require.Contains(t, text, `holdfast_quorum{pool="plant"} 0`)
	require.NotContains(t, text, "holdfast_vm_up", "others may know better")
}

// rareMetrics returns the series that a member has only after a failover, under load, or with a notification channel.
func rareMetrics() string {
	set := metrics.New("plant")
	set.Notice(model.NoticePromoted, "db", "b", "")
	set.Notice(model.NoticeStarted, "db", "b", "")
	set.Delayed("db", time.Millisecond)
	set.Throttled("db", true, time.Second)
	set.Notification("mail", true)
	set.Channel("mail", 0, false, time.Now())
	var text strings.Builder
	set.Write(&text)
	return text.String()
}

type rule struct {
	Expr        string
	Annotations map[string]string
}

// rules reads the shipped file.
func rules(t *testing.T) map[string]rule {
	text, err := os.ReadFile("alerts.yml")
	require.NoError(t, err)
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert string
				rule  `yaml:",inline"`
			}
		}
	}
	require.NoError(t, yaml.Unmarshal(text, &file))
	all := map[string]rule{}
	for _, r := range file.Groups[0].Rules {
		all[r.Alert] = r.rule
	}
	require.Greater(t, len(all), 5)
	return all
}

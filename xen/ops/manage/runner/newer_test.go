package runner

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/cluster"
)

func TestMemberNamesTheFieldsThatItLacks(t *testing.T) {
	asked := append(fieldNames{"holdfast.v1.NewVM.of_a_later_release", "holdfast.v1.DoRequest.migrate"}, newFields...)
	unknown, err := answerUnknownFields(t.Context(), 1, &asked)
	require.NoError(t, err)
	require.Equal(t, fieldNames{"holdfast.v1.NewVM.of_a_later_release"}, *unknown)
}

func TestNewFieldIsRefusedUntilAllMembersKnowIt(t *testing.T) {
	clone := &v1.CloneVM{Vm: "db", As: &v1.NewVM{Name: "test"}}
	r := &v1.DoRequest{Order: &v1.DoRequest_CloneVm{CloneVm: clone}, Identities: map[string]string{"VM db": "1"}}
	listed := fieldNames{"holdfast.v1.NewVM.disconnected"}
	require.Empty(t, listed.setIn(r.ProtoReflect()))
	clone.As.Disconnected = true
	used := listed.setIn(r.ProtoReflect())
	require.Equal(t, listed, used)

	const current, silent, withoutMethod, withoutField = 1, 2, 3, 4
	ask := func(id model.NodeID) (*fieldNames, error) {
		switch id {
		case silent:
			return nil, context.DeadlineExceeded
		case withoutMethod:
			return nil, cluster.ErrUnsupported
		case withoutField:
			return &used, nil
		}
		return new(fieldNames), nil
	}
	members := map[model.NodeID]string{current: "a", silent: "b"}
	require.NoError(t, refuseUnknownFields(used, members, ask))

	members[withoutMethod], members[withoutField] = "c", "d"
	refusal, is := errors.AsType[AnswerError](refuseUnknownFields(used, members, ask))
	require.True(t, is)
	require.Equal(t, "The release on c and d does not know disconnected. Upgrade all members first.", refusal.Answer.Text)
}

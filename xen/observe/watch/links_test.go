package watch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
)

func TestLinkState(t *testing.T) {
	const a2 = 1 << model.LinkA2
	up, down := linkStates{Present: a2, Up: a2}, linkStates{Present: a2}
	for _, c := range []struct {
		ends []linkStates
		want v1.MemberLink_State // unspecified: there is no such link
	}{
		{nil, v1.MemberLink_NOT_KNOWN},
		{[]linkStates{up}, v1.MemberLink_UP},
		{[]linkStates{up, up}, v1.MemberLink_UP},
		{[]linkStates{up, down}, v1.MemberLink_DOWN},
		{[]linkStates{down, up}, v1.MemberLink_DOWN},
		{[]linkStates{{}, {}}, v1.MemberLink_STATE_UNSPECIFIED},
	} {
		state, present := linkState(c.ends, model.LinkA2)
		if !present {
			state = v1.MemberLink_STATE_UNSPECIFIED
		}
		require.Equal(t, c.want, state, c.ends)
	}
}

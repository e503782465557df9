package qualify

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestOnlyARefusedResetIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused, lost := refusal{&v1.DoResponse{State: v1.DoResponse_REFUSED}}, errors.New("the answer was lost")
		answer := func(answers ...error) error {
			return untilAllowed(t.Context(), func() (err error) {
				if err = answers[0]; len(answers) > 1 {
					answers = answers[1:]
				}
				return err
			})
		}
		require.NoError(t, answer(refused, refused, nil))
		require.ErrorIs(t, answer(lost, nil), lost, "the host may have been reset")
		require.ErrorIs(t, answer(refused), refused)
	})
}

package refusal

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/engine/model"
)

func TestEveryCodeOfTheEngineHasARow(t *testing.T) {
	for code := model.CodeNone + 1; code < model.NumCodes; code++ {
		assert.NotEmpty(t, Of(code).Meaning, code)
	}
}

func TestACodeOfALaterReleaseIsNotTemporary(t *testing.T) {
	assert.Equal(t, &Kind{Code: "LATER"}, Find("LATER"))
}

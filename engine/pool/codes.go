package pool

import (
	"errors"

	"holdfast/engine/model"
	"holdfast/engine/policy"
)

// codes says which code stands for each reason to refuse. The first that fits counts: some errors wrap two.
var codes = []struct {
	err  error
	code model.Code
}{
	{ErrPolicy, model.CodePolicy}, {policy.ErrNoPlace, model.CodePolicy},
	{ErrExists, model.CodeExists}, {ErrInUse, model.CodeExists}, {ErrIsMember, model.CodeExists}, {ErrWitness, model.CodeExists},
	{ErrUnknownVM, model.CodeUnknownVM}, {ErrMember, model.CodeUnknownMember},
	{ErrStale, model.CodeChanged}, {ErrRevision, model.CodeChanged}, {ErrOvertaken, model.CodeChanged},
	{ErrOnlyCopy, model.CodeOnlyCopy}, {ErrLastCopy, model.CodeOnlyCopy},
	{ErrNotInSync, model.CodeNotProtected}, {ErrExposed, model.CodeNotProtected}, {ErrOwnCopy, model.CodeNotProtected},
	{ErrOff, model.CodeOff}, {ErrNotOff, model.CodeNotOff},
	{ErrKeepsHomes, model.CodeRecoveryCopy}, {ErrRecovery, model.CodeRecoveryCopy}, {ErrMoved, model.CodeRecoveryCopy}, {ErrAway, model.CodeRecoveryCopy},
	{ErrOneHome, model.CodeRecoveryCopy}, {ErrRecoveryHost, model.CodeRecoveryCopy}, {ErrFormerHome, model.CodeRecoveryCopy},
	{ErrShared, model.CodeSharedStorage}, {ErrHolder, model.CodeSharedStorage},
	{ErrLeaving, model.CodeUnavailable}, {ErrMaintenance, model.CodeUnavailable}, {ErrHomes, model.CodeUnavailable},
	{ErrNotHome, model.CodeNotHere}, {ErrProposer, model.CodeNoMember},
	{ErrNoRoom, model.CodeTooLarge}, {ErrPoolSize, model.CodeTooLarge},
}

// CodeOf returns the code for the reason why a change is refused.
func CodeOf(err error) model.Code {
	for i := range codes {
		if errors.Is(err, codes[i].err) {
			return codes[i].code
		}
	}
	return model.CodeInvalid
}

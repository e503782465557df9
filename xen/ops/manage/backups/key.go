package backups

import (
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk/repository"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/backup"
)

// The pool never reveals a recovery key. So whoever has added one had it outside the pool, before any backup could depend on it.

// maxKeys keeps their document small.
const maxKeys = 100

func keyLine(r runner.Request) string {
	if r.GetAddBackupKey().GetReplace() {
		return "holdfast backup-key add FILE --replace"
	}
	return "holdfast backup-key add FILE"
}

func (m *Commands) planAddKey(r runner.Request) (*runner.Plan, error) {
	asked := r.GetAddBackupKey()
	key, err := repository.ParseKey(asked.GetKey())
	if err != nil {
		return nil, runner.Refuse(model.CodeInvalid, runner.Capitalize(err.Error())+".", "")
	}
	isSame := func(other repository.Key) bool { return other.Secret() == key.Secret() }
	withKey := func() []repository.Key {
		keys := backup.ReadKeys(m.node)
		if asked.Replace {
			return slices.Insert(slices.DeleteFunc(keys, isSame), 0, key)
		}
		if slices.ContainsFunc(keys, isSame) {
			return keys
		}
		return append(keys, key)
	}
	p := &runner.Plan{Command: keyLine(r), Action: "add the recovery key " + key.Fingerprint()}
	switch before, after := backup.ReadKeys(m.node), withKey(); {
	case len(after) > maxKeys:
		return nil, runner.Refuse(model.CodeInvalid, fmt.Sprintf("A pool can have %d recovery keys.", maxKeys), "")
	case !isSame(after[0]):
		p.Result = fmt.Sprintf("The pool can restore backups with the key %s. It encrypts new ones with %s.", key.Fingerprint(), after[0].Fingerprint())
	default:
		p.Result = fmt.Sprintf("The recovery key %s encrypts incremental backups. Keep it outside the pool.", key.Fingerprint())
		if len(before) > 0 && !isSame(before[0]) {
			p.Warning = fmt.Sprintf(" The next backup of each VM stores all of its data again. Earlier ones still need the key %s.", before[0].Fingerprint())
		}
	}
	return p, m.Rewrite(r, p, func() (model.Command, error) { return backup.WriteKeys(m.node, withKey()), nil })
}

package vm

import (
	"time"

	"holdfast/engine/model"
)

// trouble remembers that this host could not run a VM on shared storage. The storage refused or did not answer what the
// guest asked for, or no instance could be created. For a while the host says that it cannot run the VM.
//
// Without that each of two hosts would take the other one for able, although both fail. The VM would go to and fro
// between them, with a boot each time. Its guest would never learn what the storage refuses.
//
// Who has the VM goes on trying, and who has to replace a host that is lost does so, whatever their troubles.
type trouble struct {
	times int        // in succession; 0: none
	at    model.Time // the last time
}

// maxTroubles bounds how much longer the word of a host holds with each trouble that follows soon.
const maxTroubles = 8

// soonFactor is how many times as long as the word holds the next trouble counts as one in succession.
const soonFactor = 4

// lasts returns how long the host says that it cannot run the VM: twice as long with each trouble in succession.
func (t *trouble) lasts(patience time.Duration) time.Duration { return patience << (t.times - 1) }

// count counts a trouble now.
func (t *trouble) count(now model.Time, patience time.Duration) {
	if t.times > 0 && now.Sub(t.at) >= soonFactor*t.lasts(patience) {
		t.times = 0
	}
	t.add(now)
}

// add counts a trouble as one in succession, however long ago the last one was.
func (t *trouble) add(now model.Time) { t.times, t.at = min(t.times+1, maxTroubles), now }

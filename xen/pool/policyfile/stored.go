package policyfile

import (
	"slices"
	"strings"
)

// A member that does not know retention by day, week and month would delete the backups that it keeps. Every release deletes none while
// backup-keep is not a number, so the log has that setting with keepsMore after it, or in its place, wherever such retention applies.
// That also holds for a host that is down during the upgrade, joins later, or is downgraded.
const keepsMore = "+"

// format2Keys are the settings that need format 2 of the document. A member that does not know them cannot tell which changes of the
// policies would delete data, and the format keeps it from making any.
var format2Keys = []string{keyBackupDaily, keyBackupWeekly, keyBackupMonthly, keySnapshotEvery}

// Document is how the pool's log has the policies.
type Document struct {
	// Format rises only with a change that an earlier release would get wrong by ignoring it.
	Format int `json:"format"`
	Policies
}

// NewestFormat is the highest Document.Format that this release knows.
const NewestFormat = 2

// Document returns the policies in the lowest format that can hold them.
func (p *Policies) Document() Document {
	d := Document{Format: 1, Policies: *p.Clone()}
	for _, s := range d.ofVMsAndGroups() {
		if slices.ContainsFunc(format2Keys, func(key string) bool { return s[key] != "" }) {
			d.Format = 2
		}
		var group Settings
		if s[keyBackupKeep] != "" { // it hides the mark of the VM's group
			group = p.Groups[s[keyGroup]]
		}
		if scheduleOf(s, group).keepsPeriods() {
			s[keyBackupKeep] += keepsMore
		}
	}
	return d
}

// Decode returns the policies from which a document was made.
func (d Document) Decode() *Policies {
	p := d.Clone()
	for _, s := range p.ofVMsAndGroups() {
		switch keep, marked := strings.CutSuffix(s[keyBackupKeep], keepsMore); {
		case !marked || d.Format > NewestFormat: // a later release may keep still more
		case keep == "":
			delete(s, keyBackupKeep)
		default:
			s[keyBackupKeep] = keep
		}
	}
	return p
}

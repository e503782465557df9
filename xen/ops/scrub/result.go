package scrub

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
)

const (
	// maxFindings is how many runs of sectors a report has of each outcome, and maxNamed how many of them its text names.
	maxFindings = 1000
	maxNamed    = 5
)

// Result is what a scrub has found.
type Result struct {
	Report *v1.ScrubReport
	// Complete says that all copies of the job were read to their end.
	Complete bool

	abandoned map[string]string // why, by host
	tallies   map[v1.ScrubFinding_Outcome]*tally
}

// tally sums up the findings with one outcome.
type tally struct {
	runs    int
	sectors uint64
	last    *v1.ScrubFinding
}

func newResult(skipped map[string]string) *Result {
	r := &Result{
		Report: &v1.ScrubReport{Skipped: map[string]string{}}, abandoned: map[string]string{}, tallies: map[v1.ScrubFinding_Outcome]*tally{},
	}
	maps.Copy(r.Report.Skipped, skipped)
	return r
}

// record adds the block at a position of the mirrored space to the result, if something was wrong with it. Positions only increase.
func (s *sweep) record(at int64, b *suspect) {
	if b.outcome == v1.ScrubFinding_OUTCOME_UNSPECIFIED {
		return
	}
	for _, p := range s.parts {
		if at < p.At || at >= p.At+p.Size || p.Disk >= len(s.Disks) {
			continue
		}
		from, size := p.From+at-p.At, min(sums.Block, p.At+p.Size-at)
		s.result.add(&v1.ScrubFinding{
			Outcome: b.outcome, Disk: s.Disks[p.Disk], Hosts: slices.Compact(slices.Sorted(slices.Values(b.hosts))),
			FirstSector: uint64(from / disk.Sector), LastSector: uint64((from+size)/disk.Sector - 1),
		})
	}
}

func (r *Result) add(f *v1.ScrubFinding) {
	t := cmp.Or(r.tallies[f.Outcome], &tally{})
	r.tallies[f.Outcome] = t
	t.sectors += f.LastSector - f.FirstSector + 1
	if last := t.last; last != nil && last.Disk == f.Disk && last.LastSector+1 == f.FirstSector && slices.Equal(last.Hosts, f.Hosts) {
		last.LastSector = f.LastSector
		return
	}
	t.last = f
	if t.runs++; t.runs > maxFindings {
		r.Report.Omitted++
	} else {
		r.Report.Findings = append(r.Report.Findings, f)
	}
}

func (r *Result) conclude(cursors []*cursor, interrupted bool) {
	inSync := 0
	for _, c := range cursors {
		switch {
		case c.abandoned != "":
			r.abandoned[c.Host], r.Report.Skipped[c.Host] = c.abandoned, c.abandoned
		case interrupted:
			r.Report.Skipped[c.Host] = "the scrub has ended early"
		default:
			r.Report.Hosts = append(r.Report.Hosts, c.Host)
			if c.InSync {
				inSync++
			}
		}
	}
	r.Complete, r.Report.Compared = len(r.Report.Hosts) == len(cursors), inSync == 2
}

// Unrepaired reports whether some sectors are still lost, corrupt or different.
func (r *Result) Unrepaired() bool {
	return slices.ContainsFunc(r.Report.Findings, func(f *v1.ScrubFinding) bool { return f.Outcome != v1.ScrubFinding_REPAIRED })
}

// outcomes has the words for each outcome, the worst first.
var outcomes = []struct {
	outcome       v1.ScrubFinding_Outcome
	label, advice string
}{
	{v1.ScrubFinding_LOST, "Lost", " The guest cannot read them until it overwrites them. Restore the files there from a backup."},
	{v1.ScrubFinding_CORRUPT, "Corrupt, and not repaired yet", " Holdfast keeps trying."},
	{v1.ScrubFinding_DIFFERENT, "Different, although no checksum shows an error", " The copies are made equal only while the VM runs."},
	{v1.ScrubFinding_REPAIRED, "Repaired", " Replace a disk that keeps needing repairs."},
}

// Describe returns the result in sentences. It leaves out Job.Skipped.
func (r *Result) Describe(vm string) string {
	var text []string
	if hosts := r.Report.Hosts; len(hosts) > 0 {
		text = append(text, fmt.Sprintf("Read all of %s on %s.", vm, events.List(hosts)))
	}
	for _, host := range slices.Sorted(maps.Keys(r.abandoned)) {
		text = append(text, fmt.Sprintf("The copy on %s was not read to its end: %s.", host, r.abandoned[host]))
	}
	switch {
	case len(r.tallies) > 0:
	case !r.Complete:
		text = append(text, "Nothing was wrong in what was read.")
	case r.Report.Compared:
		text = append(text, "Nothing is corrupt, and the copies in sync are equal.")
	default:
		text = append(text, "No checksum shows an error. There was no second copy in sync to compare with.")
	}
	for _, o := range outcomes {
		if t := r.tallies[o.outcome]; t != nil {
			text = append(text, fmt.Sprintf("%s: %s.%s", o.label, r.name(o.outcome, t), o.advice))
		}
	}
	return strings.Join(text, " ")
}

// name lists the first runs with an outcome, and counts the other sectors.
func (r *Result) name(outcome v1.ScrubFinding_Outcome, t *tally) string {
	var runs []string
	rest := t.sectors
	for _, f := range r.Report.Findings {
		if f.Outcome == outcome && len(runs) < maxNamed {
			runs = append(runs, fmt.Sprintf("sectors %d to %d of %s on %s", f.FirstSector, f.LastSector, f.Disk, events.List(f.Hosts)))
			rest -= f.LastSector - f.FirstSector + 1
		}
	}
	if rest > 0 {
		runs = append(runs, fmt.Sprintf("%d more sectors, which --json lists", rest))
	}
	return strings.Join(runs, "; ")
}

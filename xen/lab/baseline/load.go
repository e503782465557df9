package baseline

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// packed ends the name of a file that holds the trials of a folder, one a line.
const packed = ".jsonl"

// IsPacked reports whether a place is one file with trials. Nothing more can be run there.
func IsPacked(place string) bool { return strings.HasSuffix(place, packed) }

// Beside returns the file with the trials that a page's tables are made of.
func Beside(page string) string { return strings.TrimSuffix(page, filepath.Ext(page)) + packed }

// Load returns all trials in a folder that were made with scripts, drivers and measuring as they are, by case. In one file measuring may have been another, but it is
// the same for all that are compared: for each kind of VM and each series those of the newest format count.
func Load(place string, drivers []string) (map[Case][]Trial, error) {
	cases, err := Cases(drivers)
	if err != nil {
		return nil, err
	}
	var found []Trial
	if IsPacked(place) {
		found, err = unpack(place)
	} else {
		found, err = gather(place, cases)
	}
	if err != nil {
		return nil, err
	}
	type comparison struct {
		kind   string
		series int64
	}
	newest := map[comparison]int{}
	for _, t := range found {
		of := comparison{t.kind(), t.Series.Unix()}
		newest[of] = max(newest[of], t.Format)
	}
	all := map[Case][]Trial{}
	for _, t := range found {
		if !slices.Contains(cases, t.Case) {
			continue
		}
		now, _, err := t.trialWith(t.clients())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", place, err)
		}
		if IsPacked(place) {
			now.Format = newest[comparison{t.kind(), t.Series.Unix()}]
		}
		if t.like(&now) {
			all[t.Case] = append(all[t.Case], t)
		}
	}
	return all, nil
}

// Update returns stored trials with fresh ones as a new series. Of each script that the series has, it replaces all stored trials,
// whatever their driver, so that a script's rows compare one build on one machine.
func Update(stored, fresh map[Case][]Trial) map[Case][]Trial {
	var began time.Time
	replaced := map[string]bool{}
	for c, trials := range fresh {
		for _, t := range trials {
			if replaced[c.Script] = true; began.IsZero() || t.Started.Before(began) {
				began = t.Started
			}
		}
	}
	all := map[Case][]Trial{}
	for c, trials := range stored {
		if !replaced[c.Script] {
			all[c] = trials
		}
	}
	for c, trials := range fresh {
		for _, t := range trials {
			t.Series = began
			all[c] = append(all[c], t)
		}
	}
	return all
}

// filter returns the trials that are kept.
func filter(all map[Case][]Trial, keep func(*Trial) bool) map[Case][]Trial {
	kept := map[Case][]Trial{}
	for c, trials := range all {
		for _, t := range trials {
			if keep(&t) {
				kept[c] = append(kept[c], t)
			}
		}
	}
	return kept
}

// withClients returns the trials with so many clients.
func withClients(all map[Case][]Trial, clients int) map[Case][]Trial {
	return filter(all, func(t *Trial) bool { return t.clients() == clients })
}

// clientCounts returns the numbers of clients that trials have, in ascending order.
func clientCounts(all map[Case][]Trial) (counts []int) {
	for _, trials := range all {
		for _, t := range trials {
			counts = append(counts, t.clients())
		}
	}
	slices.Sort(counts)
	return slices.Compact(counts)
}

// newestSeries returns, of each kind of VM, the trials of the newest series. It is for figures that are made of several scripts.
func newestSeries(all map[Case][]Trial) map[Case][]Trial {
	newest := map[string]time.Time{}
	for _, trials := range all {
		for _, t := range trials {
			if t.Series.After(newest[t.kind()]) {
				newest[t.kind()] = t.Series
			}
		}
	}
	return filter(all, func(t *Trial) bool { return t.Series.Equal(newest[t.kind()]) })
}

// gather reads the files of a folder.
func gather(folder string, cases []Case) (found []Trial, err error) {
	for _, c := range cases {
		files, err := filepath.Glob(filepath.Join(folder, c.Driver, c.Script, "*.json"))
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			t, err := read(file)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, fmt.Errorf("%s: %w; remove it, and the trial is made again", file, err)
			}
			found = append(found, t)
		}
	}
	return found, nil
}

// unpack reads one file.
func unpack(file string) (found []Trial, err error) {
	in, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	for d := json.NewDecoder(in); ; {
		var t Trial
		switch err := d.Decode(&t); {
		case errors.Is(err, io.EOF):
			return found, nil
		case err != nil:
			return nil, fmt.Errorf("%s, trial %d: %w", file, len(found)+1, err)
		}
		found = append(found, t)
	}
}

// Pack writes trials as one file has them: by driver, script, clients and seed.
func Pack(w io.Writer, all map[Case][]Trial) error {
	var list []Trial
	for _, trials := range all {
		list = append(list, trials...)
	}
	slices.SortStableFunc(list, func(a, b Trial) int {
		return cmp.Or(cmp.Compare(a.Driver, b.Driver), cmp.Compare(a.Script, b.Script), a.clients()-b.clients(), cmp.Compare(a.Seed, b.Seed))
	})
	e := json.NewEncoder(w)
	for _, t := range list {
		if err := e.Encode(t); err != nil {
			return err
		}
	}
	return nil
}

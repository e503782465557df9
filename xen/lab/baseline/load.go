package baseline

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// packed ends the name of a file that holds the trials of a folder, one a line.
const packed = ".jsonl"

// IsPacked reports whether a place is one file with trials. Nothing more can be run there.
func IsPacked(place string) bool { return strings.HasSuffix(place, packed) }

// Beside returns the file with the trials that a page's tables are made of.
func Beside(page string) string { return strings.TrimSuffix(page, filepath.Ext(page)) + packed }

// Load returns all trials in a folder that were made with scripts, drivers and measuring as they are, by case. In one file measuring may have been another, but it is
// the same for all that are compared: for each kind of VM those of the newest format count.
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
	newest := map[string]int{}
	for _, t := range found {
		newest[t.kind()] = max(newest[t.kind()], t.Format)
	}
	all := map[Case][]Trial{}
	for _, c := range cases {
		now, _, err := c.trial()
		if err != nil {
			return nil, err
		}
		if IsPacked(place) {
			now.Format = newest[c.kind()]
		}
		for _, t := range found {
			if t.Case == c && t.like(&now) {
				all[c] = append(all[c], t)
			}
		}
	}
	return all, nil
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

// Pack writes trials as one file has them: by driver, script and seed.
func Pack(w io.Writer, all map[Case][]Trial) error {
	var list []Trial
	for _, trials := range all {
		list = append(list, trials...)
	}
	slices.SortStableFunc(list, func(a, b Trial) int {
		return strings.Compare(fmt.Sprintf("%s %s %9d", a.Driver, a.Script, a.Seed), fmt.Sprintf("%s %s %9d", b.Driver, b.Script, b.Seed))
	})
	e := json.NewEncoder(w)
	for _, t := range list {
		if err := e.Encode(t); err != nil {
			return err
		}
	}
	return nil
}

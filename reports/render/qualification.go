package render

import (
	"fmt"
	"strings"

	"holdfast/reports"
)

// CostTable returns the costs of a qualification as rows of cells, the headings first. Each rate has its share of that at level none.
func CostTable(q *reports.Qualification) [][]string {
	rows := [][]string{{"Guest", "Level", "Computing", "Download", "Round trip", "Flushed writes"}}
	unprotected := map[string]reports.Cost{}
	for _, c := range q.Costs {
		if c.Level == "none" {
			unprotected[c.Guest] = c
		}
		rate := func(value, base, per float64, unit string) string {
			text := fmt.Sprintf("%.3g%s", value/per, unit)
			if value/per >= 100 {
				text = grouped(int64(value/per)) + unit
			}
			if c.Level == "none" || base == 0 {
				return text
			}
			return fmt.Sprintf("%s (%.0f %%)", text, 100*value/base)
		}
		base := unprotected[c.Guest]
		rows = append(rows, []string{
			c.Guest, strings.TrimSuffix(c.Level+", "+c.Method, ", "), rate(c.CompressBytesPerSecond, base.CompressBytesPerSecond, 1e6, " MB/s"),
			rate(c.DownloadBytesPerSecond, base.DownloadBytesPerSecond, 1e6, " MB/s"), reports.FormatNS(c.RoundTripNS),
			rate(c.FlushesPerSecond, base.FlushesPerSecond, 1, "/s"),
		})
	}
	return rows
}

// qualificationProperties returns the hosts' facts and the costs for JUnit XML.
func qualificationProperties(q *reports.Qualification) (properties []xmlProperty) {
	if q == nil {
		return nil
	}
	for _, host := range q.Hosts {
		for _, fact := range host.Facts {
			properties = append(properties, xmlProperty{"host." + host.Name + "." + fact.Name, fact.Value})
		}
	}
	costs := CostTable(q)
	for _, row := range costs[1:] {
		for i := 2; i < len(row); i++ {
			properties = append(properties, xmlProperty{"cost." + row[0] + "." + row[1] + "." + costs[0][i], row[i]})
		}
	}
	return properties
}

// qualified puts into words what a qualification came to, where that differs from another run on real hosts.
func (v *verdict) qualified(run *reports.Run, of string) {
	switch v.Outcome {
	case reports.Liveness: // not "safe": nothing can be read back from a guest that does not answer
		v.Headline = "A guest did not recover on these hosts."
	case reports.Safety:
		v.Headline = "Protection has failed on these hosts."
		v.Sentence = of + " did not pass. Do not rely on the " + run.Backend + " until the cause below is fixed."
	}
	switch q := run.Qualification; {
	case q.Resets == "":
		v.Sentence += " No host was reset."
	case q.Resets == reports.KernelReset:
		v.Sentence += " Host " + q.Hosts[1].Name + " was reset, but its disks kept their power."
	case v.Outcome == reports.Pass:
		v.Sentence += " Host " + q.Hosts[1].Name + " lost its power, and its disks kept what they had flushed."
	}
	if n := len(run.Skipped); n > 0 {
		v.Sentence += " " + count(int64(n), "scenario") + " could not run."
	}
}

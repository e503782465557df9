package campaign

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/reports"
	"holdfast/reports/render"
)

// canaries are plans with a fault that the checks do not know of.
var canaries = []struct{ name, text, rule, plan string }{
	{"ignored-flushes", "A disk ignores flushes, and its host loses power.", RuleLost, `pool a b w:witness
		define db a vol1
		a$ protect db none --from db.cfg --boot
		wait 2s
		canary-ignore-flushes a
		wait 5s
		power-off a lose`},
	{"no-domains", "The second host cannot create domains, and says nothing.", RuleRedundant, `pool a b w:witness
		define db a vol1
		a$ protect db ha --from db.cfg --boot
		canary-no-domains b
		probe a`},
}

// Canaries runs plans that must fail. With Try it implements the Backend of package scenarios/campaign.
func (r Runner) Canaries(ctx context.Context) (list []reports.Canary, err error) {
	for _, k := range canaries {
		p, err := Parse(k.name, k.plan)
		if err != nil {
			return nil, err
		}
		result, _, err := r.Run(ctx, p)
		if err != nil {
			return nil, err
		}
		list = append(list, reports.Canary{Name: k.name, Text: k.text, Wants: []string{k.rule}, Found: strings.Fields(result.Rule), Alive: result.Rule == k.rule})
	}
	return list, nil
}

// Try runs the plan of a seed. The function that it returns counts the result, and saves a failure in the campaign's folder.
func (r Runner) Try(ctx context.Context, seed uint64) (func(c *reports.Campaign, folder string) (reports.Outcome, error), error) {
	p, began := Draw(seed), time.Now()
	result, trace, err := r.Run(ctx, p)
	if err != nil {
		return nil, err
	}
	wall, again := time.Since(began), result
	if result.Rule != "" {
		if r.Found != nil {
			if err := r.Found(seed, p, result, trace); err != nil {
				return nil, err
			}
		}
		if again, _, err = r.Run(ctx, p); err != nil {
			return nil, err
		}
	}
	return func(c *reports.Campaign, folder string) (reports.Outcome, error) {
		count(c, p, &result)
		countMarks(c, seed, &result)
		c.SimulateNS += int64(wall)
		c.Slowest = reports.Notables(append(c.Slowest, reports.Notable{
			Seed: seed, WallNS: int64(wall), Score: int64(wall), Why: fmt.Sprintf("%d steps in %v", len(p.Steps), result.Simulated.Round(time.Second)),
		}))
		if result.Rule == "" {
			return reports.Pass, nil
		}
		if len(c.Failures) >= reports.MaxFailures {
			c.Unlisted++
			return result.Outcome(), nil
		}
		name := fmt.Sprint("failures/seed-", seed)
		path := filepath.Join(folder, name)
		c.Failures = append(c.Failures, reports.CampaignFailure{
			Seed: seed, Outcome: result.Outcome(), Rule: result.Rule, Text: result.Text, Script: name + reports.PlanExtension, Repeats: again.Rule == result.Rule,
			Replay: reports.Scenario{Path: path + reports.PlanExtension}.Replay(), Reduce: reports.Scenario{Path: path + reports.PlanExtension}.Reduce(),
		})
		return result.Outcome(), save(path, p, &result, trace)
	}, nil
}

func save(path string, p *Plan, result *Result, trace []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := render.WriteFile(path+".log", trace); err != nil {
		return err
	}
	return render.WriteFile(path+reports.PlanExtension, []byte(p.Failing(result)))
}

// Failing returns the plan's text, after a comment that says how it has failed.
func (p *Plan) Failing(r *Result) string {
	return fmt.Sprintf("# %s: %s\n%s", r.Rule, strings.ReplaceAll(r.Text, "\n", " "), p)
}

func count(c *reports.Campaign, p *Plan, r *Result) {
	c.Done++
	c.Outcomes[r.Outcome()]++
	c.Operations += int64(r.Writes)
	c.Faults += int64(r.Faults)
	c.Promotions += int64(r.Resumes)
	c.Restarts += int64(r.Boots)
	c.SimulatedNS += int64(r.Simulated)
	drawn := map[string]int{}
	for _, s := range p.Steps {
		drawn[s.Kind()]++
	}
	for _, kind := range slices.Sorted(maps.Keys(drawn)) {
		i, found := slices.BinarySearchFunc(c.Kinds, kind, func(k reports.KindCount, kind string) int { return strings.Compare(k.Kind, kind) })
		if !found {
			c.Kinds = slices.Insert(c.Kinds, i, reports.KindCount{Kind: kind})
		}
		c.Kinds[i].Drawn += int64(drawn[kind])
		c.Kinds[i].Happened += int64(r.Done[kind])
		c.Kinds[i].Refused += int64(drawn[kind] - r.Done[kind])
	}
	shape := reports.PoolCount{Hosts: len(p.Members)}
	if shape.Witness = strings.HasSuffix(p.Members[len(p.Members)-1], ":witness"); shape.Witness {
		shape.Hosts--
	}
	i, found := slices.BinarySearchFunc(c.Pools, shape, reports.ComparePools)
	if !found {
		c.Pools = slices.Insert(c.Pools, i, shape)
	}
	c.Pools[i].Seeds++
}

// Reduction returns one that runs its candidates with r, and tells progress how many steps are left.
func (r Runner) Reduction(progress func(steps int)) *Reduction {
	return &Reduction{Progress: func(p *Plan) { progress(len(p.Steps)) }, Run: func(ctx context.Context, p *Plan) (Result, error) {
		result, _, err := r.Run(ctx, p)
		return result, err
	}}
}

package operate

import (
	"context"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"holdfast/reports/textfile"
	v1 "holdfast/xen/api/holdfast/v1"
)

func applyCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "apply FILE", Short: "Replace the policies with those of a file",
		Long: `Makes the pool's policies equal to a TOML file: what the file does not state is removed. VMs get the levels of their groups.
The command shows its plan first, and asks on a terminal. It is safe to repeat, also after an interruption.

"holdfast policies" prints the present policies in the same form, and "holdfast set --help" lists the keys.`,
		Example: "  holdfast apply policies.toml --dry-run\n  holdfast apply policies.toml",
		Args:    names(1, "the name of one file"),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := interruptible(cmd.Context(), func() (string, error) { return readPolicies(args[0]) })
			if err != nil {
				return err
			}
			return o.apply(cmd.Context(), &v1.Apply{File: text, FileName: strings.ToValidUTF8(args[0], "?")})
		},
	}
	o.flags(cmd)
	return cmd
}

// readPolicies returns the text of a file. The daemon parses it, but the API carries only UTF-8.
func readPolicies(name string) (string, error) {
	text, err := textfile.ReadConfig(name)
	if err != nil {
		return "", fmt.Errorf("%s cannot be read: %w", name, err)
	}
	line, column := 1, 1
	for i, r := range text {
		if r == utf8.RuneError && !strings.HasPrefix(text[i:], string(utf8.RuneError)) {
			return "", &Exit{exitRefused, fmt.Sprintf("%s, line %d, column %d: this is not UTF-8; save the file as UTF-8", name, line, column)}
		}
		if column++; r == '\n' {
			line, column = line+1, 1
		}
	}
	return text, nil
}

// apply shows the plan of a file, and then has exactly that plan carried out.
func (o *submission) apply(ctx context.Context, file *v1.Apply) error {
	r := &v1.DoRequest{Order: &v1.DoRequest_Apply{Apply: file}}
	if o.json || o.dryRun {
		return o.changePolicies(ctx, r)
	}
	preview := *o
	preview.dryRun = true
	limited, cancel := o.limited(ctx)
	answer, err := preview.give(limited, r)
	cancel()
	if err != nil {
		return err
	}
	if len(answer.PolicyPlan.GetChanges()) == 0 {
		return o.end(answer)
	}
	o.printPlan(answer.PolicyPlan)
	if o.Watched && file.FileName != textfile.Stdin {
		fmt.Fprint(o.Out, strings.TrimSpace(answer.Warning+"\nApply these changes?")+" [y/N] ")
		if !o.agrees(ctx) {
			return o.exitUnchanged(exitInterrupted, "nothing was changed")
		}
	}
	file.Revision = answer.PolicyPlan.Revision
	return o.changePolicies(ctx, r)
}

// agrees reads the answer to a question. Ctrl-C means no.
func (o *submission) agrees(ctx context.Context) bool {
	word, _ := o.readLine(ctx) // no answer means no
	return strings.EqualFold(word, "y") || strings.EqualFold(word, "yes")
}

func (a *asking) printPlan(plan *v1.PolicyPlan) {
	for _, change := range plan.GetChanges() {
		fmt.Fprintln(a.Out, change)
	}
}

// changePolicies is like order, and also prints the plan of a dry run.
func (o *submission) changePolicies(ctx context.Context, r *v1.DoRequest) error {
	ctx, cancel := o.limited(ctx)
	defer cancel()
	answer, err := o.give(ctx, r)
	if err != nil {
		return err
	}
	if o.dryRun && !o.json {
		o.printPlan(answer.PolicyPlan)
	}
	return o.complete(ctx, r, answer)
}

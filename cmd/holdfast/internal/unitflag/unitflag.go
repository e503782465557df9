// Package unitflag gives flags the spellings of sizes and durations that settings have. It wraps pflag's own types, so all that those
// accept keeps its meaning.
package unitflag

import (
	"errors"
	"math"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/xen/base/units"
)

// AcceptDays has all duration flags of some commands, and of their subcommands, use units.ParseDuration.
func AcceptDays(commands ...*cobra.Command) {
	for _, cmd := range commands {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "duration" {
				return
			}
			f.Value = duration{f.Value}
			if f.DefValue == "0s" {
				f.DefValue = "0" // or the help would print it as a default
			}
		})
		AcceptDays(cmd.Commands()...)
	}
}

type duration struct{ pflag.Value }

func (v duration) Set(text string) error {
	d, err := units.ParseDuration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

// Memory defines the flag --memory, whose value is in MiB.
func Memory(flags *pflag.FlagSet, mib *uint32, byDefault uint32, usage string) {
	flags.Uint32Var(mib, "memory", byDefault, usage)
	f := flags.Lookup("memory")
	f.Value = memory{f.Value}
}

type memory struct{ pflag.Value }

func (memory) Type() string { return "size" }

func (v memory) Set(text string) error {
	if v.Value.Set(text) == nil {
		return nil
	}
	mib, err := units.ParseMemory(text)
	if err != nil {
		return err
	}
	if mib > math.MaxUint32 {
		return errors.New("no VM can have that much memory")
	}
	return v.Value.Set(strconv.FormatUint(mib, 10))
}

package campaign_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/operate"
	"holdfast/xen/testbed/campaign"
)

var runner = campaign.Runner{Worker: []string{"worker"}}

// beforeWork is called in a worker's process.
var beforeWork = func() {}

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == runner.Worker[0] {
		beforeWork()
		runner.Work(holdfast)
	}
	os.Exit(m.Run())
}

func commands(on campaign.Shell) *cobra.Command {
	root := &cobra.Command{Use: "holdfast", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(operate.Commands(operate.Terminal{
		In: strings.NewReader(on.Input), Out: on.Output, Err: on.Output, Now: time.Now, Dial: on.Dial, Restart: on.Restart,
		Unchanged: on.Unchanged,
	})...)
	return root
}

func holdfast(ctx context.Context, on campaign.Shell, args []string) int {
	root := commands(on)
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return 0
	}
	fmt.Fprintln(on.Output, err)
	if exit, is := errors.AsType[*operate.Exit](err); is {
		return exit.Code
	}
	return 2
}

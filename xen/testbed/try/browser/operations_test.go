//go:build browser

package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/try"
)

func operation(command string, state v1.Operation_State) string {
	return fmt.Sprintf(`[data-operation=%s][data-state=%v]`, command, state)
}

func TestHangingBackupIsListedAndCancelled(t *testing.T) {
	t.Parallel()
	p := startPoolWith(t, try.Options{Backups: member.Destinations{"hang": {Command: "sleep 600"}}})
	schedule := &v1.Set{Name: "files", Policy: map[string]string{"backup-to": "hang"}}
	require.NoError(t, p.Member("a").Do(t.Context(), &v1.DoRequest{Order: &v1.DoRequest_Set{Set: schedule}}))
	running := operation("backup", v1.Operation_RUNNING)

	link, err := p.Member("w").Link(t.Context(), "night-shift", api.Operator)
	require.NoError(t, err)
	operator := open(t, link)
	operator.Click(running + ` [data-action=cancel-operation]`)
	operator.SeeText(dialog("denied"), "needs the role admin")

	b := logIn(t, p)
	b.See(running)
	b.checkPage("operations", live)
	b.Visit("#/vm/db")
	assert.Zero(t, b.Count(running), "it is about another VM")
	b.Visit("#/vm/files")
	b.SeeText("#last-verified", "Never")
	b.Do(chromedp.Reload())
	b.Click(running + ` [data-action=cancel-operation]`)
	b.Click(dialog("ready") + ` [data-action=confirm]`)
	b.See(dialog("cancelled"))
	b.Screenshot("operation-cancelled")
	operator.See(operation("backup", v1.Operation_CANCELLED))
}

// The front address passes from w, which carries the operation out, to a.
func TestOutcomeIsNotKnownAfterItsOwnerFails(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	b := logIn(t, p)
	b.Visit("#/host/b")
	b.Click(`[data-action=leave]`)
	b.Click(`input[name=confirm]`)
	b.Press("b")
	b.Click(`[data-action=confirm]:enabled`)
	b.See(dialog("running"))

	link, err := p.Member("a").Link(t.Context(), "guest", api.Viewer)
	require.NoError(t, err)
	open(t, link).See(operation("leave", v1.Operation_RUNNING))

	b.ExpectNetworkErrors(unreachable)
	require.NoError(t, p.SetPower("w", false))
	b.See(operation("leave", v1.Operation_NOT_KNOWN))
	b.See(live + " " + dialog("unknown"))
	b.Screenshot("operation-not-known")

	b.Visit("#/")
	b.See(`[data-to-do] a[href="#/host/w"]`)
	b.Screenshot("to-do-subjects")
}

func TestResumeMovesVMsBack(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	b := logIn(t, p)
	b.Visit("#/host/b")
	require.NoError(t, p.Member("a").Do(t.Context(), &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: "b"}}}))
	b.See(operation("maintain", v1.Operation_SUCCEEDED))
	b.See(row("mail") + `[data-state=REDUNDANT] a[href="#/host/a"]`)

	b.Click(`[data-action=resume]`)
	b.Click(`[name=moveBack]`)
	b.Click(`[data-action=check]`)
	b.SeeText(dialog("ready"), "mail")
	b.Screenshot("resume-preview")
	b.Click(`[data-action=confirm]`)
	b.See(dialog("done"))
	b.See(row("mail") + ` a[href="#/host/b"]`)
}

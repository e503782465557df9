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
	"holdfast/xen/internal/testbed/try"
	"holdfast/xen/member"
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
	operator.click(running + ` [data-action=cancel-operation]`)
	operator.seeText(dialog("denied"), "needs the role admin")

	b := logIn(t, p)
	b.see(running)
	b.checkPage("operations", live)
	b.visit("#/vm/db")
	assert.Zero(t, b.count(running), "it is about another VM")
	b.visit("#/vm/files")
	b.seeText("#last-verified", "Never")
	b.do(chromedp.Reload())
	b.click(running + ` [data-action=cancel-operation]`)
	b.click(dialog("ready") + ` [data-action=confirm]`)
	b.see(dialog("cancelled"))
	b.screenshot("operation-cancelled")
	operator.see(operation("backup", v1.Operation_CANCELLED))
}

// The front address passes from w, which carries the operation out, to a.
func TestOutcomeIsNotKnownAfterItsOwnerFails(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	b := logIn(t, p)
	b.visit("#/host/b")
	b.click(`[data-action=leave]`)
	b.click(`input[name=confirm]`)
	b.press("b")
	b.click(`[data-action=confirm]:enabled`)
	b.see(dialog("running"))

	link, err := p.Member("a").Link(t.Context(), "guest", api.Viewer)
	require.NoError(t, err)
	open(t, link).see(operation("leave", v1.Operation_RUNNING))

	b.expectNetworkErrors(unreachable)
	require.NoError(t, p.SetPower("w", false))
	b.see(operation("leave", v1.Operation_NOT_KNOWN))
	b.see(live + " " + dialog("unknown"))
	b.screenshot("operation-not-known")

	b.visit("#/")
	b.see(`[data-to-do] a[href="#/host/w"]`)
	b.screenshot("to-do-subjects")
}

func TestResumeMovesVMsBack(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	b := logIn(t, p)
	b.visit("#/host/b")
	require.NoError(t, p.Member("a").Do(t.Context(), &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: "b"}}}))
	b.see(operation("maintain", v1.Operation_SUCCEEDED))
	b.see(row("mail") + `[data-state=REDUNDANT] a[href="#/host/a"]`)

	b.click(`[data-action=resume]`)
	b.click(`[name=moveBack]`)
	b.click(`[data-action=check]`)
	b.seeText(dialog("ready"), "mail")
	b.screenshot("resume-preview")
	b.click(`[data-action=confirm]`)
	b.see(dialog("done"))
	b.see(row("mail") + ` a[href="#/host/b"]`)
}

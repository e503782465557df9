//go:build browser

package browser

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	"holdfast/xen/internal/testbed/try"
)

func TestResourcesAndLoad(t *testing.T) {
	t.Parallel()
	b := logIn(t, startPool(t, 0))
	b.visit("#/vm/db")
	b.seeText("main", "8 GiB")
	b.see(`progress[aria-label="CPU load"][value="40"]`)
	b.checkPage("vm-resources", live)

	b.visit("#/host/a")
	b.seeText("main", "free for copies")
	b.see(`progress[aria-label="CPU load"]`)
	b.seeText(row("db"), "2 vCPUs, 8 GiB, load")
	b.checkPage("host-resources", live)
}

func TestPowerDown(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	link, err := p.Member("a").Link(t.Context(), "night-shift", api.Viewer)
	require.NoError(t, err)
	onHost := open(t, link)
	onHost.expectNetworkErrors(unreachable)
	b := logIn(t, p)
	b.click(`[data-action=power-down]`)
	b.click(`input[name=except]`)
	b.press("c")
	b.click(`[data-action=check]`)
	b.seeText(dialog("ready"), "These hosts power off: a and b.")
	b.see(`[data-action=confirm]:disabled`)
	b.checkPage("power-down-dialog", live)
	b.click(`input[name=confirm]`)
	b.press("simulation")
	b.click(`[data-action=confirm]:enabled`)
	b.seeText(dialog("done"), "They start by themselves")
	b.click(`[data-action=close]`)
	require.Eventually(t, func() bool {
		return !slices.ContainsFunc(p.State().Members, func(m try.MemberState) bool { return m.Powered == (m.Name == "a" || m.Name == "b") })
	}, limit, 100*time.Millisecond)
	b.seeText(`[data-member=a]`, "Off as planned")
	b.screenshot("off-as-planned")
	onHost.seeText(stale+" .summary", "a was powering off as planned")
	consoles := evaluate[string](onHost, `document.querySelector(".consoles").textContent`)
	require.Contains(t, consoles, "console on w")
	require.NotContains(t, consoles, "console on b")

	require.NoError(t, p.SetPower("a", true))
	b.seeText(".summary", "The VMs wait up to 5 minutes for b.")
	b.seeText(`[data-card="To do"] button`, "End power-down")
	b.checkPage("power-returning", live)
	b.click(`[data-action=cancel-power-down]`)
	b.seeText(dialog("ready"), "These hosts are unreachable")
	b.checkPage("power-down-cancel", live)
	b.click(dialog("ready") + ` [data-action=confirm]`)
	b.seeText(dialog("done"), "the VMs are starting.")
	b.see(`[data-vm=db][data-state=ONE_COPY]`)
}

//go:build browser

package browser

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	"holdfast/xen/testbed/try"
)

func TestResourcesAndLoad(t *testing.T) {
	t.Parallel()
	b := logIn(t, startPool(t, 0))
	b.Visit("#/vm/db")
	b.SeeText("main", "8 GiB")
	b.See(`progress[aria-label="CPU load"][value="40"]`)
	b.checkPage("vm-resources", live)

	b.Visit("#/host/a")
	b.SeeText("main", "free for copies")
	b.See(`progress[aria-label="CPU load"]`)
	b.SeeText(row("db"), "2 vCPUs, 8 GiB, load")
	b.checkPage("host-resources", live)
}

func TestPowerDown(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	link, err := p.Member("a").Link(t.Context(), "night-shift", api.Viewer)
	require.NoError(t, err)
	onHost := open(t, link)
	onHost.ExpectNetworkErrors(unreachable)
	b := logIn(t, p)
	b.Click(`[data-action=power-down]`)
	b.Click(`input[name=except]`)
	b.Press("c")
	b.Click(`[data-action=check]`)
	b.SeeText(dialog("ready"), "These hosts power off: a and b.")
	b.See(`[data-action=confirm]:disabled`)
	b.checkPage("power-down-dialog", live)
	b.Click(`input[name=confirm]`)
	b.Press("simulation")
	b.Click(`[data-action=confirm]:enabled`)
	b.SeeText(dialog("done"), "They start by themselves")
	b.Click(`[data-action=close]`)
	require.Eventually(t, func() bool {
		return !slices.ContainsFunc(p.State().Members, func(m try.MemberState) bool { return m.Powered == (m.Name == "a" || m.Name == "b") })
	}, limit, 100*time.Millisecond)
	b.SeeText(`[data-member=a]`, "Off as planned")
	b.Screenshot("off-as-planned")
	onHost.SeeText(stale+" .summary", "a was powering off as planned")
	consoles := evaluate[string](onHost, `document.querySelector(".consoles").textContent`)
	require.Contains(t, consoles, "console on w")
	require.NotContains(t, consoles, "console on b")

	require.NoError(t, p.SetPower("a", true))
	b.SeeText(".summary", "The VMs wait up to 5 minutes for b.")
	b.SeeText(`[data-card="To do"] button`, "End power-down")
	b.checkPage("power-returning", live)
	b.Click(`[data-action=cancel-power-down]`)
	b.SeeText(dialog("ready"), "These hosts are unreachable")
	b.checkPage("power-down-cancel", live)
	b.Click(dialog("ready") + ` [data-action=confirm]`)
	b.SeeText(dialog("done"), "the VMs are starting.")
	b.See(`[data-vm=db][data-state=ONE_COPY]`)
}

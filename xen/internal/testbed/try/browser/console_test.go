//go:build browser

package browser

import (
	"context"
	"fmt"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/internal/testbed/try"
)

const (
	live      = `body[data-state=live]`
	stale     = `body[data-state=stale]`
	loggedOut = `body[data-state=logged-out]`
	mayFail   = `#headline[data-verdict=yes]`

	unauthorized = "status of 401"
	unreachable  = "net::ERR_"
)

func startPool(t testing.TB, vms int) *try.Pool { return startPoolWith(t, try.Options{VMs: vms}) }

func startPoolWith(t testing.TB, options try.Options) *try.Pool {
	startChromium(t) // skips the test before it has cost anything
	ctx, cancel := context.WithTimeout(t.Context(), 3*limit)
	defer cancel()
	options.BootTime, options.Patience = 100*time.Millisecond, 2
	p, err := try.Start(ctx, options)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, p.Close()) })
	return p
}

// logIn opens the console at the pool's front address, as an administrator.
func logIn(t testing.TB, p *try.Pool) *tab {
	link, err := p.Link(t.Context())
	require.NoError(t, err)
	return open(t, link)
}

func open(t testing.TB, link string) *tab {
	b := newTab(t)
	b.do(chromedp.Navigate(link))
	b.see(live)
	return b
}

func (b *tab) logOut() {
	b.t.Helper()
	b.expectNetworkErrors(unauthorized)
	b.click(`[data-action=log-out]`)
	b.click(dialog("ready") + ` [data-action=confirm]`)
	b.see(loggedOut)
}

// visit goes to a page without a reload, as a link does.
func (b *tab) visit(route string) {
	b.t.Helper()
	evaluate[bool](b, `location.hash == %s || new Promise(resolve => {
		addEventListener("hashchange", () => resolve(true), {once: true});
		location.hash = %s;
	})`, route, route)
	b.settle()
}

// forbidReload makes the test fail if the page is loaded again before its end.
func (b *tab) forbidReload() {
	evaluate[bool](b, `window.firstLoad = true`)
	b.t.Cleanup(func() { assert.True(b.t, evaluate[bool](b, `window.firstLoad === true`), "the page was reloaded") })
}

func row(vm string) string { return fmt.Sprintf(`tr[data-vm=%q]`, vm) }

func dial(vm, level string) string {
	return fmt.Sprintf(`%s [role=radio][data-level=%s]`, row(vm), level)
}

func dialog(phase string) string { return fmt.Sprintf(`dialog[open][data-phase=%s]`, phase) }

func access(m *try.Member) holdfastv1connect.AccessClient {
	return api.ServiceClient(api.Dial(m.Socket()), holdfastv1connect.NewAccessClient)
}

// levelOf returns a VM's level as the pool has it, or "" if the pool does not have the VM.
func levelOf(t testing.TB, m *try.Member, vm string) string {
	r, err := api.Dial(m.Socket()).Status(t.Context(), connect.NewRequest(&v1.StatusRequest{}))
	require.NoError(t, err)
	for _, v := range r.Msg.Vms {
		if v.Name == vm {
			return v.Level
		}
	}
	return ""
}

func TestLinkWorksOnce(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	link, err := p.Link(t.Context())
	require.NoError(t, err)

	b := open(t, link)
	b.see(mayFail)
	b.see(`[data-vm=db]`)
	b.seeText("body", "Simulated")
	assert.NotContains(t, evaluate[string](b, "location.href"), "login=", "the secret must leave the address bar")
	t.Logf("the first page loads %d bytes, uncompressed", b.loadedBytes())
	assert.Greater(t, b.loadedBytes(), int64(10_000), "the count must include the script")
	assert.Less(t, b.loadedBytes(), int64(300_000))

	b.do(chromedp.Reload())
	b.see(live)

	for _, address := range []string{link, p.URL()} {
		other := newTab(t)
		other.expectNetworkErrors(unauthorized)
		other.do(chromedp.Navigate(address))
		other.see(loggedOut)
		assert.Zero(t, other.count(`[data-vm], [data-member]`), address)
	}

	b.logOut()
	b.do(chromedp.Reload())
	b.see(loggedOut)
}

func TestRevokedSession(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	link, err := p.Member("w").Link(t.Context(), "night-shift", api.Operator)
	require.NoError(t, err)
	b := open(t, link)
	b.forbidReload()
	b.see(`[data-vm=db]`)

	b.expectNetworkErrors(unauthorized)
	_, err = access(p.Member("a")).RemoveUser(t.Context(), connect.NewRequest(&v1.RemoveUserRequest{User: "night-shift"}))
	require.NoError(t, err)
	b.see(loggedOut)
	assert.Zero(t, b.count(`[data-vm], [data-member]`), "the page must not keep the pool's data")
}

func TestProtectWithTheDial(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	b := logIn(t, p)
	b.forbidReload()
	b.visit("#/guests")
	b.see(row("web") + `[data-state=UNMANAGED]`)

	b.click(dial("web", "ft"))
	b.see(dialog("ready") + " .impact")
	assert.Empty(t, levelOf(t, p.Member("a"), "web"), "nothing happens before the confirmation")
	b.click(dialog("ready") + ` [data-action=confirm]`)
	b.see(row("web") + `[data-state=REDUNDANT][data-level=ft]`)
	b.see(dial("web", "ft") + `[aria-checked=true]`)
	assert.Equal(t, "ft", levelOf(t, p.Member("a"), "web"))
}

func TestDialByKeyboard(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	b := logIn(t, p)
	b.visit("#/guests")
	b.see(row("mail"))
	focus := func(selector string) {
		t.Helper()
		for range 100 {
			if evaluate[bool](b, `document.activeElement.matches(%s)`, selector) {
				return
			}
			b.press(kb.Tab)
		}
		require.FailNow(t, "the Tab key does not reach "+selector)
	}
	choose := func() {
		t.Helper()
		focus(row("mail") + ` [role=radio]`)
		if !evaluate[bool](b, `document.activeElement.matches(%s)`, dial("mail", "ha")) {
			b.press(kb.ArrowRight)
		}
		b.until(`document.activeElement.matches(%s)`, dial("mail", "ha")+":focus-visible")
		b.press(kb.Enter)
		b.see(dialog("ready"))
	}

	choose()
	b.press(kb.Escape)
	b.until(`!document.querySelector("dialog[open]") && document.activeElement.matches(%s)`, row("mail")+` [role=radio]`)
	assert.Equal(t, "restart", levelOf(t, p.Member("b"), "mail"))

	choose()
	focus(`[data-action=confirm]`)
	b.press(kb.Enter)
	b.see(dial("mail", "ha") + `[aria-checked=true]`)
	assert.Equal(t, "ha", levelOf(t, p.Member("b"), "mail"))
}

func TestHostFailureAndRepair(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	b := logIn(t, p)
	b.forbidReload()
	b.see(mayFail)

	b.click(`[data-action=cut-power][data-target=a]`)
	b.see(`[data-member=a][data-state=SILENT]`)
	b.see(`[data-vm=db][data-state=ONE_COPY]`)
	b.see(`#headline[data-verdict=no]`)
	b.checkPage("pool-host-lost", live)

	b.click(`[data-action=power-on][data-target=a]`)
	b.see(`[data-member=a][data-state=WELL]`)
	b.see(`[data-vm=db][data-state=REDUNDANT]`)
	b.see(mayFail)
	for _, c := range p.State().Clients {
		assert.Zero(t, c.Lost, c.VM)
	}

	b.visit("#/events")
	b.seeText("main", "db")
	b.checkPage("events-after-repair", live)
}

func TestLossOfTheServingMember(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	link, err := p.Member("b").Link(t.Context(), "night-shift", api.Operator)
	require.NoError(t, err)
	b := open(t, link)
	b.forbidReload()
	b.see(mayFail)

	b.expectNetworkErrors(unreachable)
	require.NoError(t, p.SetPower("b", false))
	b.see(stale)
	b.seeText(`#headline[data-verdict=stale]`, "Not current since")
	b.checkPage("pool-stale", stale)
	b.visit("#/vm/db")
	assert.NotZero(t, b.count(`button[data-action=migrate]`))
	assert.Zero(t, b.count(`button[data-action=migrate]:enabled`), "a stale page offers no action")

	require.NoError(t, p.SetPower("b", true))
	b.see(live)
	b.see(mayFail)
}

// The front address passes from w to a, and then to b, which has no quorum.
func TestVisitorIsNotStranded(t *testing.T) {
	t.Parallel()
	b := logIn(t, startPool(t, 0))
	b.forbidReload()
	b.expectNetworkErrors(unreachable)

	b.click(`[data-action=cut-power][data-target=w]`)
	b.see(live + ` [data-member=w][data-state=SILENT]`)
	b.click(`[data-action=cut-power][data-target=a]`)
	b.see(live + ` [data-member=a][data-state=SILENT]`)
	b.see(`#headline[data-verdict=unknown]`)
	b.checkPage("pool-no-quorum", live)

	b.click(`[data-action=power-on][data-target=a]`)
	b.see(`[data-action=cut-power][data-target=a]`)
	b.click(`[data-action=power-on][data-target=w]`)
	b.see(live + " " + mayFail)
}

func TestMaintenanceIsDoneOnlyWhenTheHostIsEmpty(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	b := logIn(t, p)
	b.seeText("#voters", "a, b and w")
	require.NoError(t, p.SetPower("a", false))
	b.see(`[data-vm=db][data-state=ONE_COPY]`)
	b.screenshot("pool-voters")

	b.visit("#/host/b")
	b.click(`[data-action=maintain]`)
	b.seeText(dialog("ready"), "as soon as they can, they migrate live")
	b.screenshot("maintain-preview")
	for b.count(dialog("running")) == 0 { // it asks again while the failovers change the impact
		b.click(dialog("ready") + ` [data-action=confirm]`)
		b.until(`document.querySelector(%s)?.textContent.includes("Do not switch b off") || !!document.querySelector(%s)`, dialog("running"), dialog("ready"))
	}
	b.screenshot("maintain-waiting")

	require.NoError(t, p.SetPower("a", true))
	b.seeText(dialog("done"), "No VM runs on b any more")
	b.seeText(dialog("done"), "VMs outside the pool do not move")
	b.screenshot("maintain-done")
}

func TestLeaveAsksForTheNameAndCanBeCancelled(t *testing.T) {
	t.Parallel()
	b := logIn(t, startPool(t, 0))
	b.visit("#/host/b")
	b.click(`[data-action=leave]`)
	b.seeText(dialog("ready"), "b cannot leave until")
	b.see(`[data-action=confirm]:disabled`)
	b.click(`input[name=confirm]`)
	b.press("b")
	b.screenshot("leave-preview")
	b.click(`[data-action=confirm]:enabled`)
	b.seeText(dialog("running"), "b cannot leave until")
	b.screenshot("leave-waiting")

	b.click(`[data-action=close]`)
	b.click(`[data-action=stay]`)
	b.click(dialog("ready") + ` [data-action=confirm]`)
	b.seeText(dialog("done"), "b stays in the pool.")
	b.see(`[data-action=leave]`)
}

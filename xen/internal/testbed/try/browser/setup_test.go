//go:build browser

package browser

import (
	"testing"

	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/testbed/installed"
	"holdfast/xen/member"
)

func setupStep(name string) string { return "[data-step=" + name + "]" }

// answerStep fills in the only field of a step, and presses its button.
func (b *tab) answerStep(step, text, action string) {
	b.t.Helper()
	b.see(setupStep(step))
	evaluate[string](b, `document.querySelector("input").value = %s`, text)
	b.click("[data-action=" + action + "]")
}

// openSetup opens a machine's page as somebody does who accepts its certificate.
func openSetup(t *testing.T, m *installed.Machine) *tab {
	b := newTab(t)
	_, err := chromedp.Call(b.ctx, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true})
	require.NoError(t, err)
	b.expectNetworkErrors("status of 401")
	b.do(chromedp.Navigate("https://" + m.Console + "/"))
	return b
}

func TestSetupFormsAPool(t *testing.T) {
	t.Parallel()
	site := installed.NewSite(t)
	first, second := site.Install("a", member.Host), site.Install("b", member.Host)
	site.Cable(first, second, "eth1")
	site.Cable(first, second, "eth2")
	checked := map[string]bool{}
	check := func(b *tab, step string) {
		if b.see(setupStep(step)); !checked[step] {
			checked[step] = true
			b.checkPage("setup-"+step, setupStep(step))
		}
	}
	planJoin := func(m *installed.Machine) *tab {
		b := openSetup(t, m)
		b.answerStep("password", m.Password, "unlock")
		b.click("[data-action=choose-join]")
		check(b, "address")
		b.answerStep("address", first.IP, "contact")
		b.seeText("#fingerprint", first.Fingerprint())
		check(b, "verify")
		b.answerStep("verify", first.Password, "verify")
		check(b, "plan")
		return b
	}
	join := func(b *tab) {
		b.click("[data-action=join]")
		b.see(setupStep("done"))
	}
	complete := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Members) == 3 }

	console := openSetup(t, first)
	check(console, "password")
	console.answerStep("password", "a wrong one", "unlock")
	console.seeText("#problem", "The password is wrong.")
	console.answerStep("password", first.Password, "unlock")
	check(console, "choice")
	console.click("[data-action=choose-create]")
	check(console, "create")
	console.answerStep("create", "plant", "create")
	check(console, "done")
	console.seeText("#fingerprint", first.Fingerprint())
	console.do(chromedp.Navigate(evaluate[string](console, `document.querySelector("[data-action=open-console]").href`)))
	console.click("input[name=user]")
	console.press("admin\t" + first.Password + "\r")
	console.see(setupStep("members") + "[data-done=false]")
	console.expectNetworkErrors("net::ERR_", "status of 5") // the daemon restarts for its links

	b := planJoin(second)
	b.click("input[name=a2]")
	join(b)
	join(planJoin(site.Install("w", member.Witness)))
	require.Len(t, first.Await(complete).Members[1].Addresses, 2, "a2 was declined")
	console.see(setupStep("members") + "[data-done=true]")
	console.seeText(setupStep("doctor")+"[data-done=false]", "no replication link a2")
	console.checkPage("checklist-new-pool", live)

	second.Reinstall()
	first.Await(func(s *v1.StatusResponse) bool { return s.Majority && s.Members[1].State == v1.Member_SILENT })
	b = planJoin(second)
	b.click("input[name=replace]")
	b.checkPage("setup-replace", setupStep("plan"))
	join(b)
	rejoined := first.Await(complete).Members[2]
	require.Equal(t, "b", rejoined.Name)
	require.Len(t, rejoined.Addresses, 3)
}

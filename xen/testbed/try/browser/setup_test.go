//go:build browser

package browser

import (
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/installed"
)

// openSetup opens a machine's page as somebody does who accepts its certificate.
func openSetup(t *testing.T, m *installed.Machine) *tab {
	b := newTab(t)
	b.AcceptCertificates()
	b.ExpectNetworkErrors("status of 401")
	b.Do(chromedp.Navigate("https://" + m.Console + "/"))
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
		if b.See(setupStep(step)); !checked[step] {
			checked[step] = true
			b.checkPage("setup-"+step, setupStep(step))
		}
	}
	planJoin := func(m *installed.Machine) *tab {
		b := openSetup(t, m)
		b.AnswerStep("password", m.Password, "unlock")
		b.Click("[data-action=choose-join]")
		check(b, "address")
		b.AnswerStep("address", first.IP, "contact")
		b.SeeText("#fingerprint", first.Fingerprint())
		check(b, "verify")
		b.AnswerStep("verify", first.Password, "verify")
		check(b, "plan")
		return b
	}
	join := func(b *tab) {
		b.Click("[data-action=join]")
		b.See(setupStep("done"))
	}
	complete := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Members) == 3 }

	console := openSetup(t, first)
	check(console, "password")
	console.AnswerStep("password", "a wrong one", "unlock")
	console.SeeText("#problem", "The password is wrong.")
	console.AnswerStep("password", first.Password, "unlock")
	check(console, "choice")
	console.Click("[data-action=choose-create]")
	check(console, "create")
	console.AnswerStep("create", "plant", "create")
	check(console, "done")
	console.SeeText("#fingerprint", first.Fingerprint())
	console.Do(chromedp.Navigate(evaluate[string](console, `document.querySelector("[data-action=open-console]").href`)))
	console.Click("input[name=user]")
	console.Press("admin\t" + first.Password + "\r")
	console.See("input[name=newPassword]:focus")
	console.checkPage("first-password", "#new-password-required")
	console.Press("password of the console\tpassword of the consul\r")
	console.SeeText("#login-problem", "The two new passwords differ.")
	console.retype("repeated", "password of the console\r")
	console.See(setupStep("members") + "[data-done=false]")
	console.ExpectNetworkErrors("net::ERR_", "status of 5") // the daemon restarts for its links

	b := planJoin(second)
	b.Click("input[name=a2]")
	join(b)
	join(planJoin(site.Install("w", member.Witness)))
	require.Len(t, first.Await(complete).Members[1].Addresses, 2, "a2 was declined")
	console.See(setupStep("members") + "[data-done=true]")
	console.SeeText(setupStep("doctor")+"[data-done=false]", "no replication link a2")
	console.checkPage("checklist-new-pool", live)

	second.Reinstall()
	first.Await(func(s *v1.StatusResponse) bool { return s.Majority && s.Members[1].State == v1.Member_SILENT })
	b = planJoin(second)
	b.Click("input[name=replace]")
	b.checkPage("setup-replace", setupStep("plan"))
	join(b)
	rejoined := first.Await(complete).Members[2]
	require.Equal(t, "b", rejoined.Name)
	require.Len(t, rejoined.Addresses, 3)
}

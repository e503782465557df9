//go:build browser

package chromium

import (
	"fmt"

	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

const (
	// Live selects a console that shows the current state of its pool.
	Live = `body[data-state=live]`
	// MayFail selects the headline of a redundant pool.
	MayFail = `#headline[data-verdict=yes]`
)

// AcceptCertificates has the tab open pages whose certificate it does not know.
func (b *Tab) AcceptCertificates() {
	_, err := chromedp.Call(b.Context, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true})
	require.NoError(b.T, err)
}

// Visit goes to a page without a reload, as a link does.
func (b *Tab) Visit(route string) {
	b.T.Helper()
	Evaluate[bool](b, `location.hash == %s || new Promise(resolve => {
		addEventListener("hashchange", () => resolve(true), {once: true});
		location.hash = %s;
	})`, route, route)
	b.Settle()
}

// Dialog selects the open dialog while it is in a phase.
func Dialog(phase string) string { return fmt.Sprintf(`dialog[open][data-phase=%s]`, phase) }

// SetupStep selects a step of the set-up page or of the checklist.
func SetupStep(name string) string { return "[data-step=" + name + "]" }

// AnswerStep fills in the only field of a step, and presses its button.
func (b *Tab) AnswerStep(step, text, action string) {
	b.T.Helper()
	b.See(SetupStep(step))
	Evaluate[string](b, `document.querySelector("input").value = %s`, text)
	b.Click("[data-action=" + action + "]")
}

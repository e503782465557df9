//go:build browser

package browser

import (
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/pquerna/otp/totp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const ownSession = `[data-card="Your session"]`

// retype replaces the text of an input field.
func (b *tab) retype(name, text string) {
	b.t.Helper()
	b.click(`input[name=` + name + `]`)
	evaluate[bool](b, `document.activeElement.select() ?? true`)
	b.press(text)
}

func (b *tab) submitPassword(user, password string) {
	b.t.Helper()
	b.retype("user", user)
	b.retype("password", password+kb.Enter)
}

func (b *tab) checkAndConfirm() {
	b.t.Helper()
	b.click(`dialog [data-action=check]`)
	b.click(dialog("ready") + ` [data-action=confirm]`)
}

func TestPasswordAndTOTP(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	admin := logIn(t, p)
	admin.visit("#/settings/access")
	admin.click(`[data-action=add-with-password]`)
	admin.retype("name", "ward")
	admin.retype("password", "first password")
	admin.retype("repeated", "a slip"+kb.Enter)
	admin.seeText(dialog("refused"), "differ")
	admin.checkPage("set-password", live)
	admin.retype("repeated", "first password")
	admin.checkAndConfirm()
	admin.click(dialog("done") + ` [data-action=close]`)

	b := logIn(t, p)
	b.visit("#/settings/access")
	b.logOut()
	b.submitPassword("ward", "wrong")
	b.seeText("#login-problem", "the password is wrong")
	b.submitPassword("ward", "first password")

	b.click(ownSession + ` [data-action=set-up-totp]`)
	b.see(`dialog canvas`)
	b.until(`document.querySelector("dialog canvas").getContext("2d").getImageData(0, 0, 1, 1).data[0] == 255`)
	b.checkPage("set-up-totp", live)
	secret := evaluate[string](b, `document.querySelector("dialog code").textContent`)
	code := func(ahead time.Duration) string {
		code, err := totp.GenerateCode(secret, time.Now().Add(ahead))
		require.NoError(t, err)
		return code
	}
	b.expectNetworkErrors(unauthorized, "status of 400")
	b.retype("currentPassword", "first password")
	b.retype("code", "12345")
	b.checkAndConfirm()
	b.seeText(dialog("refused"), "The code is wrong")
	b.retype("currentPassword", "first password")
	b.retype("code", code(0)) // the secret that was scanned is still the one
	b.checkAndConfirm()
	b.see(dialog("done"))
	assert.Zero(t, b.count(`dialog canvas`))
	b.press(kb.Escape)
	b.see(ownSession + ` [data-action=remove-totp]`)

	b.click(ownSession + ` [data-action=set-password]`)
	b.retype("currentPassword", "first password")
	b.retype("password", "second password")
	b.retype("repeated", "second password")
	b.checkAndConfirm()
	b.seeText("#login-problem", "Log in again")
	b.submitPassword("ward", "second password")
	b.see(`input[name=code]`)
	b.checkPage("log-in-code", loggedOut)
	b.retype("code", code(30*time.Second)+kb.Enter)
	b.see(live)

	admin.seeText(`[data-user=ward]`, "with TOTP")
	admin.checkPage("access-passwords", live)
	for _, action := range []string{"remove-totp", "remove-password"} {
		admin.click(`[data-user=ward] [data-action=` + action + `]`)
		admin.click(dialog("ready") + ` [data-action=confirm]`)
		admin.click(dialog("done") + ` [data-action=close]`)
	}
	b.see(loggedOut)
}

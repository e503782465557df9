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
	b.T.Helper()
	b.Click(`input[name=` + name + `]`)
	evaluate[bool](b, `document.activeElement.select() ?? true`)
	b.Press(text)
}

func (b *tab) submitPassword(user, password string) {
	b.T.Helper()
	b.retype("user", user)
	b.retype("password", password+kb.Enter)
}

func (b *tab) checkAndConfirm() {
	b.T.Helper()
	b.Click(`dialog [data-action=check]`)
	b.Click(dialog("ready") + ` [data-action=confirm]`)
}

func TestPasswordAndTOTP(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	admin := logIn(t, p)
	admin.Visit("#/settings/access")
	admin.Click(`[data-action=add-with-password]`)
	admin.retype("name", "ward")
	admin.retype("password", "first password")
	admin.retype("repeated", "a slip"+kb.Enter)
	admin.SeeText(dialog("refused"), "differ")
	admin.checkPage("set-password", live)
	admin.retype("repeated", "first password")
	admin.checkAndConfirm()
	admin.Click(dialog("done") + ` [data-action=close]`)

	b := logIn(t, p)
	b.Visit("#/settings/access")
	b.logOut()
	b.submitPassword("ward", "wrong")
	b.SeeText("#login-problem", "the password is wrong")
	b.submitPassword("ward", "first password")

	b.Click(ownSession + ` [data-action=set-up-totp]`)
	b.See(`dialog canvas`)
	b.Until(`document.querySelector("dialog canvas").getContext("2d").getImageData(0, 0, 1, 1).data[0] == 255`)
	b.checkPage("set-up-totp", live)
	secret := evaluate[string](b, `document.querySelector("dialog code").textContent`)
	code := func(ahead time.Duration) string {
		code, err := totp.GenerateCode(secret, time.Now().Add(ahead))
		require.NoError(t, err)
		return code
	}
	b.ExpectNetworkErrors(unauthorized, "status of 400")
	b.retype("currentPassword", "first password")
	b.retype("code", "12345")
	b.Click(`dialog [data-action=check]`)
	b.SeeText(dialog("refused"), "The code is wrong")
	b.retype("currentPassword", "first password")
	b.retype("code", code(0)) // the secret that was scanned is still the one
	b.checkAndConfirm()
	b.See(dialog("done"))
	assert.Zero(t, b.Count(`dialog canvas`))
	b.Press(kb.Escape)
	b.See(ownSession + ` [data-action=remove-totp]`)

	b.Click(ownSession + ` [data-action=set-password]`)
	b.retype("currentPassword", "first password")
	b.retype("password", "second password")
	b.retype("repeated", "second password")
	b.checkAndConfirm()
	b.SeeText("#login-problem", "Log in again")
	b.submitPassword("ward", "second password")
	b.See(`input[name=code]`)
	b.checkPage("log-in-code", loggedOut)
	b.retype("code", code(30*time.Second)+kb.Enter)
	b.See(live)

	admin.SeeText(`[data-user=ward]`, "with TOTP")
	admin.checkPage("access-passwords", live)
	for _, action := range []string{"remove-totp", "remove-password"} {
		admin.Click(`[data-user=ward] [data-action=` + action + `]`)
		admin.Click(dialog("ready") + ` [data-action=confirm]`)
		admin.Click(dialog("done") + ` [data-action=close]`)
	}
	b.See(loggedOut)
}

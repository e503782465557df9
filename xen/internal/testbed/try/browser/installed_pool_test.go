//go:build browser

package browser

import (
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// The steps of TestInstalledServers that an administrator takes in the browser.

// open opens the server's page as somebody does who accepts its certificate.
func (s *server) open(t *testing.T) *tab {
	b := newTab(t)
	b.limit = emulatedLimit
	_, err := chromedp.Call(b.ctx, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true})
	require.NoError(t, err)
	b.expectNetworkErrors("status of 401", "WebSocket") // the screen of a VM is retried while the VM fails over
	b.do(chromedp.Navigate("https://" + s.address() + ":9471/"))
	return b
}

func (s *server) logIn(t *testing.T, route string) *tab {
	b := s.open(t)
	b.click("input[name=user]")
	b.press("admin\t" + installedPassword + "\r")
	b.see(live)
	b.visit(route)
	return b
}

// fingerprint returns that of the server's certificate, once its console shows it.
func (s *server) fingerprint(t *testing.T) string {
	connection, err := tls.Dial("tcp", s.address()+":9471", &tls.Config{InsecureSkipVerify: true})
	require.NoError(t, err)
	defer connection.Close()
	sum := sha256.Sum256(connection.ConnectionState().PeerCertificates[0].Raw)
	text := fmt.Sprintf("% X", sum)
	s.expect(t, strings.ReplaceAll(text, " ", `[:\s]+`))
	return strings.ReplaceAll(text, " ", ":")
}

// reach waits for an element, and fails at once if the page shows a refusal in its place.
func (b *tab) reach(selector string) {
	b.t.Helper()
	b.see(strings.Join([]string{selector, "#problem", dialog("refused"), dialog("failed")}, ", "))
	require.NotZero(b.t, b.count(selector), evaluate[string](b, "document.body.innerText"))
}

// completeDialog fills in the open dialog, and takes it through its check and its confirmation.
func (b *tab) completeDialog(values map[string]string) {
	b.t.Helper()
	b.see(`dialog[open] [data-action=check]`)
	for name, value := range values {
		evaluate[string](b, `document.querySelector(%s).value = %s`, fmt.Sprintf("dialog [name=%q]", name), value)
	}
	b.click(`dialog [data-action=check]`)
	b.reach(dialog("ready"))
	b.click(`dialog [data-action=confirm]`)
	b.reach(dialog("done"))
	b.click(`[data-action=close]`)
}

func (s site) createPool(t *testing.T) {
	s.a.fingerprint(t)
	b := s.a.open(t)
	b.answerStep("password", installedPassword, "unlock")
	b.click("[data-action=choose-create]")
	b.answerStep("create", "plant", "create")
	b.reach(setupStep("done"))
}

func (s *server) join(t *testing.T, through *server, replace bool) {
	b := s.open(t)
	b.answerStep("password", installedPassword, "unlock")
	b.click("[data-action=choose-join]")
	b.answerStep("address", through.address(), "contact")
	b.reach(setupStep("verify"))
	through.consumed = 0 // it has shown its fingerprint before
	b.seeText("#fingerprint", through.fingerprint(t))
	b.answerStep("verify", installedPassword, "verify")
	b.reach(setupStep("plan"))
	b.screenshot("installed-join-" + s.name)
	if s.peer != 0 {
		require.Equal(t, 2, b.count("input[name=a1]:checked, input[name=a2]:checked"), "both cables are found")
	}
	if replace {
		b.click("input[name=replace]")
	}
	b.click("[data-action=join]")
	b.reach(setupStep("done"))
}

// bootCounter is a guest that counts its boots in the second sector of its disk, and shows the count as the colour of its first line.
const bootCounter = "\x31\xc0\x8e\xd8\x8e\xc0" + // ds = es = 0
	"\xb8\x01\x02\xbb\x00\x90\xb9\x02\x00\xba\x80\x00\xcd\x13" + // read the sector to bx = 0x9000
	"\xfe\x07" + // inc byte [bx]
	"\xb8\x01\x03\xcd\x13" + // write it back
	"\xba\xf7\x01\xb0\xe7\xee\xec\xa8\x80\x75\xfb" + // give the IDE disk the command FLUSH CACHE, and wait while it is busy
	"\x8a\x3f\xc0\xe7\x04" + // bh = [bx] << 4, a background colour
	"\xb8\x00\x06\x31\xc9\xba\x4f\x00\xcd\x10" + // clear the first line with it
	"\xfb\xf4\xeb\xfd" // halt for ever

// seeBoots waits until the screen of the guest with bootCounter comes from a host, and checks its count.
func (b *tab) seeBoots(host string, boots int) {
	b.t.Helper()
	b.visit("#/screen/counter")
	b.until(`document.querySelector(%s) && (window.boots = (canvas => {
		if (!canvas?.width) return 0;
		const [red, green, blue] = canvas.getContext("2d").getImageData(canvas.width - 4, 2, 1, 1).data;
		return 4 * (red > 80) + 2 * (green > 80) + (blue > 80);
	})(document.querySelector(".display canvas")))`, "[data-connected="+host+"]")
	require.Equal(b.t, boots, evaluate[int](b, "boots"))
}

func (s site) upload(t *testing.T) {
	content, image := t.TempDir(), filepath.Join(t.TempDir(), "counter.iso")
	code := make([]byte, 9<<20) // several chunks of an upload
	copy(code, bootCounter)
	require.NoError(t, os.WriteFile(filepath.Join(content, "boot"), code, 0o600))
	command(t, "xorriso", "-as", "mkisofs", "-b", "boot", "-no-emul-boot", "-boot-load-size", "4", "-o", image, content)

	b := s.a.logIn(t, "#/discs")
	b.expectNetworkErrors("status of 503") // a chunk can outlast its time limit between emulated hosts, and is then sent again
	b.see(`[data-action=upload]:enabled`)
	b.do(chromedp.SetUploadFiles("#iso-file", []string{image}))
	b.see(`[data-disc="counter.iso"][data-state=READY]`)
}

func (s site) createVM(t *testing.T) {
	b := s.a.logIn(t, "#/discs")
	b.click(`[data-action=create]`)
	b.seeText(`dialog [name=image]`, "counter.iso")
	evaluate[int](b, `document.querySelector("dialog [name=image]").selectedIndex = 1`)
	b.completeDialog(map[string]string{"vm": "counter", "disk": "0.125", "memory": "0.125", "vcpus": "1", "level": "ha", "on": "a"})
	b.seeBoots("a", 1)
	b.visit("#/vm/counter")
	b.seeText("main", "How busy its vCPUs are")
	b.screenshot("installed-vm")
}

// ofEmulation matches the doctor's warnings about the latency of links.
var ofEmulation = regexp.MustCompile(`round trip`)

func (s site) doctor(t *testing.T) {
	listener, err := net.Listen("tcp", testerAddress+":0")
	require.NoError(t, err)
	defer listener.Close()
	go http.Serve(listener, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))

	b := s.w.logIn(t, "#/settings")
	b.click(`[data-action=settings-webhook]`)
	b.completeDialog(map[string]string{"webhook.url": "http://" + listener.Addr().String()})
	b.click(`[data-action=test-notifications]`)
	b.click(dialog("ready") + ` [data-action=confirm]`)
	b.reach(dialog("done"))
	b.click(`[data-action=close]`)
	b.visit("#/settings/doctor")
	b.see("li[data-check]")
	b.screenshot("installed-doctor")
	for _, finding := range evaluate[[]string](b, `[...document.querySelectorAll("li[data-check]")].map(e => e.textContent)`) {
		t.Log(finding)
		if !regexp.MustCompile(`^(Passed|Advice|Not applicable)`).MatchString(finding) && !ofEmulation.MatchString(finding) {
			t.Error("emulation does not explain this finding")
		}
	}
}

func (s site) powerCut(t *testing.T) {
	b := s.b.logIn(t, "#/")
	b.see(mayFail)
	b.screenshot("installed-pool")
	s.a.cutPower(t)
	b.seeBoots("b", 2)
}

//go:build browser

package isotest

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

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/chromium"
)

// The steps of TestInstalledServers that an administrator takes in the browser.

func TestMain(m *testing.M) {
	m.Run()
	chromium.Close()
}

// tab adds the steps that only this package's tests take.
type tab struct{ *chromium.Tab }

// open opens the server's page as somebody does who accepts its certificate.
func (s *server) open(t *testing.T) *tab {
	b := &tab{chromium.NewTab(t)}
	b.Limit = emulatedLimit
	b.AcceptCertificates()
	b.ExpectNetworkErrors("status of 401", "WebSocket") // the screen of a VM is retried while the VM fails over
	b.Do(chromedp.Navigate("https://" + s.address() + ":9471/"))
	return b
}

// consolePassword replaces the first password of admin.
const consolePassword = "password of the console"

// replaceFirstPassword is the first log-in to a new pool.
func (s *server) replaceFirstPassword(t *testing.T) {
	b := s.open(t)
	b.Click("input[name=user]")
	b.Press("admin\t" + installedPassword + "\r")
	b.Click("input[name=newPassword]")
	b.Press(consolePassword + "\t" + consolePassword + "\r")
	b.See(chromium.Live)
}

func (s *server) logIn(t *testing.T, route string) *tab {
	b := s.open(t)
	b.Click("input[name=user]")
	b.Press("admin\t" + consolePassword + "\r")
	b.See(chromium.Live)
	b.Visit(route)
	return b
}

// fingerprint returns that of the server's certificate, once its console shows it.
func (s *server) fingerprint(t *testing.T) string {
	connection, err := tls.Dial("tcp", s.address()+":9471", &tls.Config{InsecureSkipVerify: true})
	require.NoError(t, err)
	defer connection.Close()
	sum := sha256.Sum256(connection.ConnectionState().PeerCertificates[0].Raw)
	text := fmt.Sprintf("% X", sum)
	s.consumed = 0 // it may have done so before its last log-in prompt
	s.expect(t, strings.ReplaceAll(text, " ", `[:\s]+`))
	return strings.ReplaceAll(text, " ", ":")
}

// reach waits for an element, and fails at once if the page shows a refusal in its place.
func (b *tab) reach(selector string) {
	b.T.Helper()
	b.See(strings.Join([]string{selector, "#problem", chromium.Dialog("refused"), chromium.Dialog("failed")}, ", "))
	require.NotZero(b.T, b.Count(selector), chromium.Evaluate[string](b.Tab, "document.body.innerText"))
}

// completeDialog fills in the open dialog, and takes it through its check and its confirmation. The value "confirm" is typed for that.
func (b *tab) completeDialog(values map[string]string) {
	b.T.Helper()
	b.See(`dialog[open] [data-action=check]`)
	typed := values["confirm"]
	delete(values, "confirm")
	for name, value := range values {
		chromium.Evaluate[string](b.Tab, `document.querySelector(%s).value = %s`, fmt.Sprintf("dialog [name=%q]", name), value)
	}
	b.Click(`dialog [data-action=check]`)
	b.confirmDialog(typed)
}

// confirmDialog carries out what the open dialog has checked. It first types a name, unless that is empty.
func (b *tab) confirmDialog(typed string) {
	b.T.Helper()
	b.reach(chromium.Dialog("ready"))
	b.T.Log(chromium.Evaluate[string](b.Tab, `document.querySelector("dialog").innerText`))
	if typed != "" {
		b.Click("dialog input[name=confirm]")
		b.Press(typed)
	}
	b.Click(`dialog [data-action=confirm]`)
	b.reach(chromium.Dialog("done"))
	b.Click(`[data-action=close]`)
}

func (s site) createPool(t *testing.T) {
	s.a.fingerprint(t)
	b := s.a.open(t)
	b.AnswerStep("password", installedPassword, "unlock")
	b.Click("[data-action=choose-create]")
	b.AnswerStep("create", "plant", "create")
	b.reach(chromium.SetupStep("done"))
	s.a.replaceFirstPassword(t)
}

func (s *server) join(t *testing.T, through *server, replace bool) {
	b := s.open(t)
	b.AnswerStep("password", installedPassword, "unlock")
	b.Click("[data-action=choose-join]")
	b.AnswerStep("address", through.address(), "contact")
	b.reach(chromium.SetupStep("verify"))
	b.SeeText("#fingerprint", through.fingerprint(t))
	b.AnswerStep("verify", installedPassword, "verify")
	b.reach(chromium.SetupStep("plan"))
	b.Screenshot("installed-join-" + s.name)
	if s.peer != 0 {
		require.Equal(t, 2, b.Count("input[name=a1]:checked, input[name=a2]:checked"), "both cables are found")
	}
	if replace {
		b.Click("input[name=replace]")
	}
	b.Click("[data-action=join]")
	b.reach(chromium.SetupStep("done"))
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
	b.T.Helper()
	b.Visit("#/screen/counter")
	b.Until(`document.querySelector(%s) && (window.boots = (canvas => {
		if (!canvas?.width) return 0;
		const [red, green, blue] = canvas.getContext("2d").getImageData(canvas.width - 4, 2, 1, 1).data;
		return 4 * (red > 80) + 2 * (green > 80) + (blue > 80);
	})(document.querySelector(".display canvas")))`, "[data-connected="+host+"]")
	require.Equal(b.T, boots, chromium.Evaluate[int](b.Tab, "boots"))
}

func (s site) upload(t *testing.T) {
	content, image := t.TempDir(), filepath.Join(t.TempDir(), "counter.iso")
	code := make([]byte, 9<<20) // several chunks of an upload
	copy(code, bootCounter)
	require.NoError(t, os.WriteFile(filepath.Join(content, "boot"), code, 0o600))
	command(t, "xorriso", "-as", "mkisofs", "-b", "boot", "-no-emul-boot", "-boot-load-size", "4", "-o", image, content)

	b := s.a.logIn(t, "#/discs")
	b.ExpectNetworkErrors("status of 503") // a chunk can outlast its time limit between emulated hosts, and is then sent again
	b.See(`[data-action=upload]:enabled`)
	b.Do(chromedp.SetUploadFiles("#iso-file", []string{image}))
	b.See(`[data-disc="counter.iso"][data-state=READY]`)
}

func (s site) createVM(t *testing.T) {
	b := s.a.logIn(t, "#/discs")
	b.Click(`[data-action=create]`)
	b.SeeText(`dialog [name=image]`, "counter.iso")
	chromium.Evaluate[int](b.Tab, `document.querySelector("dialog [name=image]").selectedIndex = 1`)
	b.completeDialog(map[string]string{"vm": "counter", "disk": "0.125", "memory": "0.125", "vcpus": "1", "level": "ha", "on": "a"})
	b.seeBoots("a", 1)
	b.Visit("#/vm/counter")
	b.SeeText("main", "How busy its vCPUs are")
	b.Screenshot("installed-vm")
}

// ofEmulation matches the doctor's warnings about the latency of links.
var ofEmulation = regexp.MustCompile(`round trip`)

func (s site) doctor(t *testing.T) {
	listener, err := net.Listen("tcp", testerAddress+":0")
	require.NoError(t, err)
	defer listener.Close()
	go http.Serve(listener, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))

	b := s.w.logIn(t, "#/settings")
	b.Click(`[data-action=settings-webhook]`)
	b.completeDialog(map[string]string{"webhook.url": "http://" + listener.Addr().String()})
	b.Click(`[data-action=test-notifications]`)
	b.Click(chromium.Dialog("ready") + ` [data-action=confirm]`)
	b.reach(chromium.Dialog("done"))
	b.Click(`[data-action=close]`)
	b.Visit("#/settings/doctor")
	b.See("li[data-check]")
	b.Screenshot("installed-doctor")
	for _, finding := range chromium.Evaluate[[]string](b.Tab, `[...document.querySelectorAll("li[data-check]")].map(e => e.textContent)`) {
		t.Log(finding)
		if !regexp.MustCompile(`^(Passed|Advice|Not applicable)`).MatchString(finding) && !ofEmulation.MatchString(finding) {
			t.Error("emulation does not explain this finding")
		}
	}
}

func (s site) powerCut(t *testing.T) {
	b := s.b.logIn(t, "#/")
	b.See(chromium.MayFail)
	b.Screenshot("installed-pool")
	s.a.cutPower(t)
	b.seeBoots("b", 2)
}

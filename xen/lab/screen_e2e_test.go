//go:build browser

package lab_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"holdfast/xen/base/relay"
	"holdfast/xen/lab"
	"holdfast/xen/testbed/tools"
)

// What the screen of Memtest86+ shows, as conditions for browserTab.until. Its menu is a black window on blue.
const (
	colourShare = `((colour, left, top, width, height) => {
		const canvas = document.querySelector(".display canvas");
		if (!canvas?.width) return 0;
		const {data} = canvas.getContext("2d").getImageData(left * canvas.width, top * canvas.height, width * canvas.width, height * canvas.height);
		let count = 0;
		for (let i = 0; i < data.length; i += 4) count += data[i] + data[i + 1] == 0 && data[i + 3] > 0 && (data[i + 2] > 0) == (colour == "blue");
		return count / (data.length / 4);
	})`
	memtestRuns = colourShare + `("blue", 0, 0, 1, 1) > 0.4`
	menuIsOpen  = memtestRuns + ` && ` + colourShare + `("black", 0.35, 0.3, 0.3, 0.3) > 0.5`
	menuIsShut  = memtestRuns + ` && ` + colourShare + `("black", 0.35, 0.3, 0.3, 0.3) < 0.1`

	// Only the menu that selects tests has text in the 16th row.
	inMainMenu = menuIsOpen + ` && ` + colourShare + `("black", 0.3, 0.6, 0.12, 0.04) == 1`
	inTestMenu = menuIsOpen + ` && ` + colourShare + `("black", 0.3, 0.6, 0.12, 0.04) < 0.95`
)

// TestBootCreatedVMInBrowser: a new VM boots a real disc, and Chromium shows its screen and takes keys, before and after a live migration, and
// between checkpoints.
func TestBootCreatedVMInBrowser(t *testing.T) {
	needLab(t)
	const patient = "patience = 10\n" // Memtest86+ never idles
	// The lab's client is on the guests' network.
	const settings = patient + "[api]\nlisten = \"0.0.0.0:9471\"\n[disks]\ntimeout-seconds = 120\n"
	disc, tab := memtestDisc(t), startBrowser(t)
	l := newTwinPoolWith(t, map[string]string{"a": settings, "b": settings, "w": patient}, "--guests", "hvm")
	holdfast := func(host, command string) { l.ok("exec", host, "holdfast "+command+" --when-ready --within 10m") }
	for _, host := range []string{"a", "b"} {
		l.ok("push", host, disc, "/root/memtest.iso")
	}
	secret := regexp.MustCompile(`/#login=\S+`).FindString(l.await("b", "holdfast console --enable"))
	tab.do(chromedp.Navigate("https://" + forward(t, lab.Address("lan", 1)+":9471") + secret))
	tab.until(`document.body.dataset.state == "live"`)

	holdfast("a", "create test --iso /root/memtest.iso --disk 64M --memory 128M --level ha --on a")
	tab.until(`location.hash = "#/screen/test"`)
	tab.until(`document.querySelector("[data-connected=a]") && ` + memtestRuns)
	tab.do(chromedp.KeyEvent(kb.F1))
	tab.until(menuIsOpen)
	tab.screenshot("lab-screen-before")
	require.NotContains(t, l.ok("exec", "a", "ss -Hltnp"), "qemu")

	holdfast("a", "migrate test")
	tab.until(`document.querySelector("[data-connected=b]") && ` + menuIsOpen)
	tab.screenshot("lab-screen-after")
	l.await("a", "timeout 15 holdfast serial test </dev/null 2>&1 | grep 'Connected to the serial console of test on b'")
	// The guest stays in its menus, because its tests rewrite all memory before they look for a key.
	pressKeys := func() {
		tab.until(`document.querySelector("[data-connected=b]") && ` + inMainMenu)
		tab.do(chromedp.KeyEvent(kb.F1))
		tab.until(`document.querySelector("[data-connected=b]") && ` + inTestMenu)
		tab.do(chromedp.KeyEvent(kb.F10))
		tab.until(inMainMenu)
	}
	pressKeys()
	holdfast("b", "protect test ft")
	pressKeys()

	for _, command := range []string{"protect test ha", "disc test --eject", "disc test /root/memtest.iso", "reboot test --hard"} {
		holdfast("b", command)
	}
	tab.until(menuIsShut)
	holdfast("b", "stop test --timeout 0")
	tab.until(`document.body.innerText.includes("test is off")`)
	holdfast("b", "delete test --confirm test")
}

// memtestDisc downloads Debian's package, and returns the path of its disc.
func memtestDisc(t *testing.T) string {
	unpack := exec.Command("sh", "-c", "apt-get -q download memtest86+ && dpkg-deb -x memtest86+_*.deb .")
	unpack.Dir = t.TempDir()
	out, err := unpack.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return filepath.Join(unpack.Dir, "usr/lib/memtest86+/memtest86+x64.iso")
}

// forward returns a loopback address that leads to an address in the lab.
func forward(t *testing.T, to string) string {
	config, err := lab.Default("e2e")
	require.NoError(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			if far, err := lab.NewClient(config).Dial(t.Context(), to); err == nil {
				go relay.Run(t.Context(), near, far)
			} else {
				near.Close()
			}
		}
	}()
	return listener.Addr().String()
}

type browserTab struct {
	t   *testing.T
	ctx context.Context
}

func startBrowser(t *testing.T) browserTab {
	allocator, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(tools.Program(t, "chromium", "chromium-browser", "google-chrome")), chromedp.DisableGPU, chromedp.WindowSize(1280, 1000),
		chromedp.WSURLReadTimeout(2*time.Minute),
		chromedp.Flag("ignore-certificate-errors", true), chromedp.Flag("no-proxy-server", true), chromedp.Flag("force-prefers-reduced-motion", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
	)...)
	t.Cleanup(stop)
	ctx, cancel := chromedp.NewContext(allocator)
	t.Cleanup(cancel)
	require.NoError(t, chromedp.Do(ctx))
	return browserTab{t, ctx}
}

func (b browserTab) do(action chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	require.NoError(b.t, chromedp.Do(b.ctx, action))
}

// until waits for a JavaScript expression to be true.
func (b browserTab) until(condition string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, 5*time.Minute)
	defer cancel()
	_, err := chromedp.Run(ctx, chromedp.Evaluate[bool](fmt.Sprintf(`new Promise(resolve => {
		const check = () => (%s) ? resolve(true) : setTimeout(check, 500);
		check();
	})`, condition), chromedp.EvalAwaitPromise))
	if err != nil {
		b.screenshot("lab-screen-failed")
		text, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string]("document.body.innerText"))
		require.NoError(b.t, err, text)
	}
}

// screenshot saves the page, if HOLDFAST_SCREENSHOTS names a folder.
func (b browserTab) screenshot(name string) {
	if folder := os.Getenv("HOLDFAST_SCREENSHOTS"); folder != "" {
		image, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
		require.NoError(b.t, err)
		require.NoError(b.t, os.WriteFile(filepath.Join(folder, name+".png"), image, 0o644))
	}
}

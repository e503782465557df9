//go:build browser

package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/internal/testbed/tools"
)

// limit is how long any one thing may take. It is generous, for a busy machine.
const limit = time.Minute

// chromium is the one browser of all tests.
var chromium struct {
	once  sync.Once
	ctx   context.Context
	err   error
	close func()
}

func TestMain(m *testing.M) {
	m.Run()
	if chromium.close != nil {
		chromium.close()
	}
}

func startChromium(t testing.TB) context.Context {
	path := tools.Program(t, "chromium", "chromium-browser", "google-chrome")
	chromium.once.Do(func() {
		allocator, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
			chromedp.ExecPath(path), chromedp.DisableGPU, chromedp.WSURLReadTimeout(limit),
			chromedp.Flag("disable-background-networking", true),
			chromedp.Flag("disable-component-update", true),
			chromedp.Flag("no-proxy-server", true),
			chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.*, EXCLUDE "+serverNetwork+"*"),
			chromedp.Flag("lang", "en-US"),
		)...)
		chromium.ctx, _ = chromedp.NewContext(allocator)
		chromium.close = func() {
			_ = chromedp.Cancel(chromium.ctx)
			stop()
		}
		chromium.err = chromedp.Do(chromium.ctx)
	})
	require.NoError(t, chromium.err, "start %s", path)
	return chromium.ctx
}

// tab is a browser tab with its own cookies and cache. Its test fails if the page reports an error, violates its content security
// policy, opens a native dialog, or asks another origin for anything.
type tab struct {
	t     testing.TB
	ctx   context.Context
	limit time.Duration

	mu       sync.Mutex
	problems []string
	expected []string // parts of the texts of network errors that the test causes
	loaded   int64    // bytes of all responses, after decompression
}

func newTab(t testing.TB) *tab {
	b := &tab{t: t, limit: limit}
	ctx, cancel := chromedp.NewContext(startChromium(t), chromedp.WithNewBrowserContext(), chromedp.WithListener(b.observe))
	b.ctx = ctx
	t.Cleanup(func() {
		if t.Failed() {
			b.screenshot("failed-" + t.Name())
		}
		cancel()
		b.mu.Lock()
		defer b.mu.Unlock()
		assert.Empty(t, b.problems)
	})
	require.NoError(t, chromedp.Do(ctx)) // without a limit, whose end would close the tab
	b.emulate(1280, "light")
	return b
}

func (b *tab) observe(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	report := func(format string, args ...any) { b.problems = append(b.problems, fmt.Sprintf(format, args...)) }
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		report("exception: %v", &chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails})
	case *runtime.EventConsoleAPICalled:
		if e.Type == "error" || e.Type == "assert" {
			arguments, _ := json.Marshal(e.Args)
			report("console.%s: %s", e.Type, arguments)
		}
	case *log.EventEntryAdded: // violations of the content security policy arrive here too
		if e.Entry.Level == "error" && !(e.Entry.Source == "network" && containsAny(e.Entry.Text, b.expected)) && !isStall(e.Entry) {
			report("%s: %s %s", e.Entry.Source, e.Entry.Text, e.Entry.URL)
		}
	case *page.EventJavascriptDialogOpening:
		report("a native dialog: %s", e.Message)
	case *network.EventRequestWillBeSent:
		if !strings.HasPrefix(e.Request.URL, "data:") && origin(e.Request.URL) != origin(e.DocumentURL) {
			report("%s loads %s", e.DocumentURL, e.Request.URL)
		}
	case *network.EventDataReceived:
		b.loaded += e.DataLength
	}
}

// isStall reports whether a poll has failed because the daemon did not run for a moment, which happens on a busy machine. The page
// polls again. If the daemon stays like that, the page turns stale, and the test fails at its next step.
func isStall(e *log.Entry) bool {
	return strings.Contains(e.Text, "status of 503") && strings.HasSuffix(e.URL, holdfastv1connect.WatchPollProcedure)
}

func containsAny(text string, parts []string) bool {
	for _, part := range parts {
		if strings.Contains(text, part) {
			return true
		}
	}
	return false
}

func origin(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	return u.Scheme + "://" + u.Host
}

// expectNetworkErrors allows those from now on whose text has one of the parts.
func (b *tab) expectNetworkErrors(parts ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expected = append(b.expected, parts...)
}

func (b *tab) loadedBytes() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.loaded
}

func run[T any](b *tab, action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, b.limit)
	defer cancel()
	return chromedp.Run(ctx, action)
}

func (b *tab) do(action chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	_, err := run(b, action)
	require.NoError(b.t, err)
}

// evaluate returns the value of a JavaScript expression. The arguments replace its %s, as JavaScript values.
func evaluate[T any](b *tab, expression string, arguments ...any) T {
	b.t.Helper()
	value, err := run(b, chromedp.Evaluate[T](script(expression, arguments...), chromedp.EvalAwaitPromise))
	require.NoError(b.t, err)
	return value
}

func script(expression string, arguments ...any) string {
	for _, argument := range arguments {
		value, _ := json.Marshal(argument)
		before, after, _ := strings.Cut(expression, "%s")
		expression = before + strings.ReplaceAll(string(value), "%", `\u0025`) + after
	}
	return expression
}

// until waits for a JavaScript expression to be true. Its failure shows the page's text.
func (b *tab) until(expression string, arguments ...any) {
	b.t.Helper()
	condition := script(expression, arguments...)
	_, err := run(b, chromedp.Evaluate[bool](`new Promise(resolve => {
		const check = () => (`+condition+`) ? resolve(true) : setTimeout(check, 10);
		check();
	})`, chromedp.EvalAwaitPromise))
	if err != nil {
		text, _ := run(b, chromedp.Evaluate[string]("document.body.innerText"))
		require.FailNow(b.t, "the page did not come to this state", "%s: %v\n%s", condition, err, strings.Join(strings.Fields(text), " "))
	}
}

// see waits until an element that a selector matches is visible.
func (b *tab) see(selector string) {
	b.t.Helper()
	b.until(`[...document.querySelectorAll(%s)].some(e => e.checkVisibility())`, selector)
}

// seeText waits until the text is part of an element that a selector matches.
func (b *tab) seeText(selector, text string) {
	b.t.Helper()
	b.until(`[...document.querySelectorAll(%s)].some(e => e.checkVisibility() && e.textContent.includes(%s))`, selector, text)
}

func (b *tab) count(selector string) int {
	b.t.Helper()
	return evaluate[int](b, `document.querySelectorAll(%s).length`, selector)
}

// click clicks with the mouse, once the element is enabled and nothing covers it. A live page may move the element away just then,
// so a click that misses is swallowed, and repeated.
func (b *tab) click(selector string) {
	b.t.Helper()
	for range 10 {
		b.until(`window.aim = [...document.querySelectorAll(%s)].filter(e => e.checkVisibility() && !e.disabled).map(e => {
			e.scrollIntoView({block: "center", behavior: "instant"});
			const box = e.getBoundingClientRect(), at = [box.x + box.width / 2, box.y + box.height / 2];
			return e.contains(document.elementFromPoint(...at)) && at;
		})[0]`, selector)
		at := evaluate[[2]float64](b, `window.hit = false, window.guard = event => {
			window.hit = event.target.closest(%s) != null;
			if (!hit) event.preventDefault(), event.stopPropagation();
		}, addEventListener("click", guard, true), aim`, selector)
		b.do(chromedp.MouseClickXY(at[0], at[1]))
		if evaluate[bool](b, `removeEventListener("click", guard, true), hit`) {
			return
		}
	}
	require.FailNow(b.t, "every click misses "+selector)
}

func (b *tab) press(key string) {
	b.t.Helper()
	b.do(chromedp.KeyEvent(key))
}

func (b *tab) emulate(width int64, scheme string) {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(width, 800))
	features := []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: scheme},
		{Name: "prefers-reduced-motion", Value: "reduce"}, // without a GPU, an endless animation keeps a processor busy
	}
	_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features})
	require.NoError(b.t, err)
}

// settle waits until the page is drawn, and its transitions have ended.
func (b *tab) settle() {
	b.t.Helper()
	evaluate[bool](b, `new Promise(resolve => requestAnimationFrame(() => requestAnimationFrame(() => resolve(true))))`)
	b.until(`document.getAnimations().every(a => a.playState != "running" || a.effect.getComputedTiming().endTime == Infinity)`)
}

// screenshot saves the whole page, if HOLDFAST_SCREENSHOTS names a folder.
func (b *tab) screenshot(name string) {
	folder := os.Getenv("HOLDFAST_SCREENSHOTS")
	if folder == "" {
		return
	}
	image, err := run(b, chromedp.FullScreenshot(100))
	if assert.NoError(b.t, err) && assert.NoError(b.t, os.MkdirAll(folder, 0o755)) {
		assert.NoError(b.t, os.WriteFile(filepath.Join(folder, strings.ReplaceAll(name, "/", "-")+".png"), image, 0o644))
	}
}

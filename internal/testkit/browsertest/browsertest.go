// Package browsertest opens web pages in a headless Chromium, for tests.
package browsertest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// Chromium returns the path of a Chromium. If there is none, or under go test -short, it skips the
// test. If CI is set, a missing Chromium fails the test instead. A browser keeps all cores busy, so
// don't run such a test in parallel with others.
func Chromium(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("starts Chromium, which -short leaves out")
	}
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	const missing = "no Chromium here, which this test needs: apt-get install --no-install-recommends chromium"
	if os.Getenv("CI") != "" {
		require.Fail(t, missing)
	}
	t.Skip(missing)
	return ""
}

// Page is a tab of a browser, which ends with the test.
type Page struct {
	t   *testing.T
	ctx context.Context
	// actions counts what a person would have done with the mouse and the keyboard.
	actions int
	// incomplete is set if Chromium has aborted the request for the page, a script or a style sheet.
	incomplete atomic.Bool
	// mu guards the fields below, which the browser fills.
	mu       sync.Mutex
	messages []string
	requests []string
}

// Zone is the browser's time zone. It isn't UTC, so that tests notice if a page confuses the two.
const Zone = "Europe/Berlin"

// chromium is a browser that starts when a test first needs it.
type chromium struct {
	// mu guards the fields below, which are nil while the browser doesn't run.
	mu   sync.Mutex
	ctx  context.Context
	stop context.CancelFunc
}

// shared is nil unless TestMain has called [Share].
var shared *chromium

// Share makes all tests of a package use one Chromium. Call it in TestMain, and call end after the tests.
func Share() (end func() error) {
	shared = new(chromium)
	return shared.end
}

// start starts the browser unless it's running, and returns its context.
func (c *chromium) start(t *testing.T) context.Context {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx != nil {
		return c.ctx
	}
	options := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.ExecPath(Chromium(t)), chromedp.NoSandbox,
		// A graphics card that is emulated costs more CPU time than drawing without one.
		chromedp.Flag("disable-gpu", true), chromedp.Flag("disable-software-rasterizer", true),
		chromedp.Flag("no-proxy-server", true), chromedp.Flag("ignore-certificate-errors", true),
		chromedp.Flag("host-resolver-rules", "MAP * 127.0.0.1"))
	allocator, stop := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), options...)
	ctx, _ := chromedp.NewContext(allocator)
	if err := chromedp.Do(ctx); err != nil {
		stop()
		require.NoError(t, err)
	}
	c.ctx, c.stop = ctx, stop
	return ctx
}

// end waits for the browser's processes to exit, and removes its profile.
func (c *chromium) end() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx == nil {
		return nil
	}
	err := chromedp.Cancel(c.ctx)
	c.stop()
	c.ctx, c.stop = nil, nil
	return err
}

// Open opens a page in a new browser context, which has its own cookies, storage and permissions. Without
// [Share], it also starts a new browser. The browser resolves every host name to 127.0.0.1 and trusts every
// certificate.
func Open(t *testing.T, url string) *Page {
	t.Helper()
	c := shared
	if c == nil {
		c = new(chromium)
		t.Cleanup(func() { require.NoError(t, c.end()) })
	}
	ctx, dispose := chromedp.NewContext(c.start(t), chromedp.WithNewBrowserContext())
	t.Cleanup(dispose)
	return open(ctx, t, url)
}

// NewTab opens a page in another tab of p's browser context, until the test t ends.
func (p *Page) NewTab(t *testing.T, url string) *Page {
	t.Helper()
	ctx, closeTab := chromedp.NewContext(p.ctx)
	t.Cleanup(closeTab)
	return open(ctx, t, url)
}

func open(ctx context.Context, t *testing.T, url string) *Page {
	t.Helper()
	p := &Page{t: t, ctx: ctx}
	require.NoError(t, chromedp.Listen(ctx, p.hear))
	p.do(call(log.Enable, cdp.Empty{}), call(network.Enable, network.EnableParams{}), call(runtime.Enable, cdp.Empty{}),
		call(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: Zone}),
		// Each tab behaves as if it were in front.
		call(emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true}))
	p.View(1440, "light")
	p.load(url)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the console of %s: %q", url, p.console())
		}
	})
	return p
}

// isAborted reports whether an error means that Chromium has aborted a request because the machine's
// addresses have changed. They do that whenever another test starts a container.
func isAborted(text string) bool { return strings.Contains(text, "ERR_NETWORK_CHANGED") }

// load opens a URL.
func (p *Page) load(url string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	for {
		err := chromedp.Do(ctx, chromedp.Navigate(url))
		if !p.incomplete.Swap(false) && !isAborted(fmt.Sprint(err)) {
			require.NoError(p.t, err)
			return
		}
		// Without another page in between, a URL with a fragment wouldn't be loaded again.
		require.NoError(p.t, chromedp.Do(ctx, chromedp.Navigate("about:blank")))
		p.mu.Lock()
		p.messages, p.requests = nil, nil
		p.mu.Unlock()
	}
}

// hear records what is written to the console, and which URLs are requested.
func (p *Page) hear(event any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventConsoleAPICalled:
		for _, a := range e.Args {
			p.messages = append(p.messages, string(a.Value)+a.Description)
		}
	case *runtime.EventExceptionThrown:
		p.messages = append(p.messages, fmt.Sprintf("%s %+v", e.ExceptionDetails.Text, e.ExceptionDetails.Exception))
	case *log.EventEntryAdded:
		p.messages = append(p.messages, e.Entry.Text+" "+e.Entry.URL)
	case *network.EventRequestWillBeSent:
		p.requests = append(p.requests, e.Request.URL)
	case *network.EventLoadingFailed:
		parts := []network.ResourceType{network.ResourceTypeDocument, network.ResourceTypeScript, network.ResourceTypeStylesheet}
		if isAborted(e.ErrorText) && slices.Contains(parts, e.Type) {
			p.incomplete.Store(true)
		}
	}
}

// Messages returns everything that was written to the console, including the browser's errors. It
// leaves out requests that were aborted because the machine's addresses changed.
func (p *Page) Messages() []string { return slices.DeleteFunc(p.console(), isAborted) }

func (p *Page) console() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.messages)
}

// Requests returns the URLs that the page has requested.
func (p *Page) Requests() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.requests)
}

func call[P, R any](command cdp.Command[P, R], params P) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, command, params)
		return err
	})
}

func (p *Page) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	require.NoError(p.t, chromedp.Do(ctx, steps...))
}

// patience limits each wait for the browser.
// After a slow response, the page rests for up to a minute (poll in api.js), and a change can need two refreshes.
const patience = 3 * time.Minute

// Value evaluates a JavaScript expression, which may use await, and returns its value as text.
func (p *Page) Value(expression string) string {
	p.t.Helper()
	value, err := p.evaluate(expression)
	require.NoError(p.t, err, expression)
	return value
}

func (p *Page) evaluate(expression string) (string, error) {
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	script := "(async () => String(" + expression + "))()"
	return chromedp.Run(ctx, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise))
}

// Await waits until the value of a JavaScript expression, as text, matches a regular expression.
func (p *Page) Await(expression, want string) {
	p.t.Helper()
	matches := regexp.MustCompile("^(?:" + want + ")$").MatchString
	for begin := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		// There is an error while the browser changes pages.
		got, err := p.evaluate(expression)
		if p.incomplete.Swap(false) {
			// The page has loaded itself again, as after a login, and would never work.
			p.do(call(page.Reload, page.ReloadParams{}))
		} else if err == nil && matches(got) {
			return
		}
		if time.Since(begin) > patience {
			p.Screenshot("failed")
			url, _ := p.evaluate("location.href")
			require.FailNow(p.t, "the page does not show it", "%s\nis:     %s %v\nwanted: %s\nat:     %s\nconsole: %q",
				expression, got, err, want, url, p.console())
		}
	}
}

// View sets the width of the page and its colors, "light" or "dark".
func (p *Page) View(width int64, colors string) {
	p.t.Helper()
	size := emulation.SetDeviceMetricsOverrideParams{Width: width, Height: 900, DeviceScaleFactor: 1}
	scheme := &emulation.MediaFeature{Name: "prefers-color-scheme", Value: colors}
	media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{scheme}}
	p.do(call(emulation.SetDeviceMetricsOverride, size), call(emulation.SetEmulatedMedia, media))
}

// Screenshot writes a picture of the whole page to the directory in ONCELOG_SCREENSHOTS. Without
// that variable it does nothing, because Chromium may take minutes to draw on a busy machine.
func (p *Page) Screenshot(name string) {
	p.t.Helper()
	dir := os.Getenv("ONCELOG_SCREENSHOTS")
	if dir == "" {
		return
	}
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	picture, err := chromedp.Run(ctx, chromedp.FullScreenshot(100))
	require.NoError(p.t, err)
	path := filepath.Join(dir, name+".png")
	require.NoError(p.t, os.WriteFile(path, picture, 0o600))
	p.t.Log("a picture of the page is in", path)
}

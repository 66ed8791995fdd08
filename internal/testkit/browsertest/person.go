package browsertest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"
)

// This file acts as a person would: it finds controls by their names, and uses the mouse and the
// keyboard. So a control that is hidden, covered or out of the keyboard's reach fails a test.

// quote returns a text as a JavaScript string.
func quote(text string) string {
	quoted, _ := json.Marshal(text) // Strings can't fail.
	return string(quoted)
}

// Text returns an expression for the visible text of the element that a CSS selector finds.
func Text(selector string) string {
	return `[...document.querySelectorAll(` + quote(selector) + `)]` +
		`.find((e) => e.checkVisibility())?.innerText.trim() ?? ''`
}

// Rows returns an expression for the visible rows that a CSS selector finds: one line for each, with
// | between its cells.
func Rows(selector string) string {
	return `[...document.querySelectorAll(` + quote(selector) + `)].filter((row) => row.checkVisibility())
		.map((row) => [...row.children].map((cell) => cell.textContent).join('|')).join('\n')`
}

const (
	// controls is an expression for the controls that someone can use now.
	controls = `[...(document.querySelector(':modal') ?? document)` +
		`.querySelectorAll('a, button, input, select, textarea, [tabindex="0"]')]
		.filter((e) => e.checkVisibility())`
	// nameOf is a function that returns a control's label, or else its first text. It avoids the property
	// labels, whose live lists would slow down each later change of the page.
	nameOf = `((e) => (e.ariaLabel ` +
		`?? [...(e.closest('label') ?? document.querySelector('label[for="' + e.id + '"]'))?.childNodes ?? []]
		.find((n) => n.data?.trim())?.data ?? e.innerText).trim().split('\n')[0])`
	// Controls is an expression for the names of the controls that someone can use now, one per line.
	Controls = controls + `.map(` + nameOf + `).join('\n')`
)

func named(name string) string {
	return controls + `.find((e) => ` + nameOf + `(e) === ` + quote(name) + `)`
}

// Actions returns how often someone has clicked, or chosen or entered a value.
func (p *Page) Actions() int { return p.actions }

// Click waits for the control with this name, and clicks it.
func (p *Page) Click(name string) {
	p.t.Helper()
	p.click(named(name))
}

// ClickOn waits for the element that a CSS selector finds, and clicks it.
func (p *Page) ClickOn(selector string) {
	p.t.Helper()
	p.click(`document.querySelector(` + quote(selector) + `)`)
}

// click clicks the middle of an element. The page may move between aiming and clicking. A person
// would then aim again, so a click that misses has no effect and is repeated.
func (p *Page) click(element string) {
	p.t.Helper()
	p.actions++
	for begin := time.Now(); time.Since(begin) < patience; {
		p.Await(aimAt+`(`+element+`)`, "true")
		var x, y float64
		_, err := fmt.Sscanf(p.Value(`aim.point`), "%f,%f", &x, &y)
		require.NoError(p.t, err)
		p.do(chromedp.MouseClickXY(x, y))
		// A hit may have loaded another page, which has no aim.
		if missed, _ := p.evaluate(`window.aim?.end()`); missed != "true" {
			return
		}
	}
	require.FailNow(p.t, "it keeps moving away from the mouse", element)
}

// aimAt is a function that reports whether an element can be clicked, and sets window.aim. Until
// aim.end is called, the page gets no clicks next to the element. aim.end reports whether there was one.
const aimAt = `((e) => {
	e.scrollIntoView({ block: 'nearest', inline: 'nearest' });
	const { left, top, width, height } = e.getClientRects()[0], point = [left + width / 2, top + height / 2];
	if (e.closest('[aria-busy="true"]') || !e.contains(document.elementFromPoint(...point))) return false;
	const guard = new AbortController();
	let missed = false, clicked = false;
	for (const type of ['mousedown', 'mouseup', 'click']) {
		addEventListener(type, (event) => {
			if (!event.isTrusted || clicked) return; // The page's own response to the click isn't a miss.
			clicked = type === 'click';
			missed ||= !e.contains(event.target);
			if (missed) event.preventDefault(), event.stopImmediatePropagation();
		}, { capture: true, signal: guard.signal });
	}
	window.aim = { point, end: () => (guard.abort(), missed) };
	return true;
})`

// Fill replaces the text of the input with this name, and presses Enter.
func (p *Page) Fill(name, text string) {
	p.t.Helper()
	p.Click(name)
	selectAll := chromedp.KeyEvent("a", chromedp.KeyModifiers(chromedp.ModifierCtrl))
	p.do(selectAll, call(input.InsertText, input.InsertTextParams{Text: text}))
	p.Press(kb.Enter)
}

// Choose selects an option of the menu with this name, by typing the option's beginning.
func (p *Page) Choose(name, option string) {
	p.t.Helper()
	p.actions++
	p.Await(`(`+named(name)+`.focus(), true)`, "true")
	p.Press(option)
}

// Press types a text, which can contain the keys of package kb.
func (p *Page) Press(keys string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent(keys))
}

// TabTo presses Tab until the control with this name has the focus.
func (p *Page) TabTo(name string) {
	p.t.Helper()
	const maxTabs = 200
	p.Await(`Boolean(`+named(name)+`)`, "true")
	for range maxTabs {
		if p.Value(nameOf+`(document.activeElement)`) == name {
			return
		}
		p.Press(kb.Tab)
	}
	require.FailNow(p.t, "the keyboard doesn't reach it", name)
}

// Back presses the browser's Back button.
func (p *Page) Back() {
	p.t.Helper()
	p.Value(`history.back()`)
}

// Copy clicks a button that copies something, and returns the clipboard's text.
func (p *Page) Copy(selector string) string {
	p.t.Helper()
	for _, name := range []string{"clipboard-read", "clipboard-write"} {
		_, err := chromedp.CallBrowser(p.ctx, browser.SetPermission, browser.SetPermissionParams{
			Permission: &browser.PermissionDescriptor{Name: name}, Setting: browser.PermissionSettingGranted,
			BrowserContextID: chromedp.FromContext(p.ctx).BrowserContextID,
		})
		require.NoError(p.t, err)
	}
	p.Value(`await navigator.clipboard.writeText('')`)
	p.ClickOn(selector)
	p.Await(`await navigator.clipboard.readText()`, "(?s).+")
	return p.Value(`await navigator.clipboard.readText()`)
}

// Download clicks the control with this name, and returns the content of the file that arrives.
func (p *Page) Download(name, file string) string {
	p.t.Helper()
	dir := p.t.TempDir()
	_, err := chromedp.CallBrowser(p.ctx, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{
		Behavior: browser.SetDownloadBehaviorBehaviorAllow, DownloadPath: dir,
		BrowserContextID: chromedp.FromContext(p.ctx).BrowserContextID,
	})
	require.NoError(p.t, err)
	p.Click(name)
	var content []byte
	require.Eventually(p.t, func() bool {
		// The browser may create an empty file first, to reserve the name.
		content, err = os.ReadFile(filepath.Join(dir, file))
		return err == nil && len(content) > 0
	}, patience, 20*time.Millisecond)
	return string(content)
}

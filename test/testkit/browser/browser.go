// Package browser (internal) controls a headless Chromium, for the tests of the dashboard.
package browser

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const soon, poll = 30 * time.Second, 50 * time.Millisecond

// Browser is a headless Chromium with one page. The test controls it over a pair of pipes, in the DevTools
// protocol.
type Browser struct {
	t       *testing.T
	to      *os.File
	session string

	mu      sync.Mutex
	lastID  int
	waiting map[int]chan message
	// complaints are the errors and warnings on the page's console, and exceptions.
	complaints []string
}

type object = map[string]any

type message struct {
	ID     int             `json:"id"`
	Method string          `json:"method"`
	Params json.RawMessage `json:"params"`
	Result json.RawMessage `json:"result"`
	Error  json.RawMessage `json:"error"`
}

// New starts Chromium, or skips the test on a machine without it.
func New(t *testing.T) *Browser {
	program := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			program = path
			break
		}
	}
	if program == "" {
		t.Skip("this test needs Chromium")
	}
	fromTest, to, err := os.Pipe()
	require.NoError(t, err)
	from, toTest, err := os.Pipe()
	require.NoError(t, err)
	cmd := exec.Command(program, "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic",
		"--disable-dev-shm-usage", "--no-first-run", "--disable-extensions",
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--hide-scrollbars",
		"--remote-debugging-pipe",
		"--user-data-dir="+filepath.Join(t.TempDir(), "profile"), "about:blank")
	cmd.ExtraFiles = []*os.File{fromTest, toTest} // the browser reads from 3 and writes to 4
	require.NoError(t, cmd.Start())
	require.NoError(t, fromTest.Close())
	require.NoError(t, toTest.Close())
	b := &Browser{t: t, to: to, waiting: make(map[int]chan message)}
	var reading sync.WaitGroup
	reading.Go(func() { b.read(from) })
	t.Cleanup(func() {
		b.session = ""
		b.call("Browser.close", nil)
		_ = cmd.Wait()
		_ = to.Close()
		reading.Wait()
		_ = from.Close()
	})
	var target struct{ TargetID, SessionID string }
	require.NoError(t, json.Unmarshal(b.call("Target.createTarget", object{"url": "about:blank"}), &target))
	require.NoError(t, json.Unmarshal(b.call("Target.attachToTarget",
		object{"targetId": target.TargetID, "flatten": true}), &target))
	b.session = target.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log"} {
		b.call(domain+".enable", nil)
	}
	b.call("Performance.enable", object{"timeDomain": "threadTicks"})
	return b
}

// read processes the browser's messages, each ended by a zero byte, until the browser ends.
func (b *Browser) read(from *os.File) {
	r := bufio.NewReader(from)
	for {
		line, err := r.ReadBytes(0)
		if err != nil {
			return
		}
		var m message
		if json.Unmarshal(line[:len(line)-1], &m) == nil {
			b.take(m)
		}
	}
}

func (b *Browser) take(m message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if answer := b.waiting[m.ID]; m.ID != 0 && answer != nil {
		answer <- m
		delete(b.waiting, m.ID)
		return
	}
	var p struct {
		Type  string
		Entry struct{ Level string }
	}
	_ = json.Unmarshal(m.Params, &p)
	if m.Method == "Runtime.exceptionThrown" || m.Method == "Runtime.consoleAPICalled" &&
		(p.Type == "error" || p.Type == "warning") ||
		m.Method == "Log.entryAdded" && (p.Entry.Level == "error" || p.Entry.Level == "warning") {
		b.complaints = append(b.complaints, string(m.Params))
	}
}

// call sends a command and waits for the answer.
func (b *Browser) call(method string, params object) json.RawMessage {
	b.t.Helper()
	answer := make(chan message, 1)
	b.mu.Lock()
	b.lastID++
	ask := object{"id": b.lastID, "method": method}
	b.waiting[b.lastID] = answer
	b.mu.Unlock()
	if params != nil {
		ask["params"] = params
	}
	if b.session != "" {
		ask["sessionId"] = b.session
	}
	line, err := json.Marshal(ask)
	require.NoError(b.t, err)
	_, err = b.to.Write(append(line, 0))
	require.NoError(b.t, err)
	select {
	case m := <-answer:
		require.Empty(b.t, m.Error, "%s", method)
		return m.Result
	case <-time.After(soon):
		require.FailNow(b.t, "the browser does not answer", method)
		return nil
	}
}

// Open shows a page in a window of this size.
func (b *Browser) Open(url string, width, height int, scheme string) {
	b.call("Emulation.setDeviceMetricsOverride", object{
		"width": width, "height": height, "deviceScaleFactor": 1,
		"mobile": false,
	})
	b.call("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": scheme}}})
	b.call("Page.navigate", object{"url": "about:blank"}) // otherwise a change after # would load nothing
	b.call("Page.navigate", object{"url": url})
}

// InZone sets the time zone of the page, such as Europe/Athens.
func (b *Browser) InZone(name string) {
	b.call("Emulation.setTimezoneOverride", object{"timezoneId": name})
}

// Eval returns the awaited value of a JavaScript expression.
func (b *Browser) Eval(expression string) any {
	b.t.Helper()
	var res struct {
		Result           struct{ Value any }
		ExceptionDetails any
	}
	require.NoError(b.t, json.Unmarshal(b.call("Runtime.evaluate", object{
		"expression": expression, "awaitPromise": true,
		"returnByValue": true,
	}), &res))
	require.Nil(b.t, res.ExceptionDetails, expression)
	return res.Result.Value
}

// Becomes waits until an expression is true.
func (b *Browser) Becomes(expression string) {
	b.t.Helper()
	require.Eventually(b.t, func() bool { return b.Eval("!!("+expression+")") == true }, soon, poll, expression)
}

// Text returns the visible text of the element with this ID, with single spaces.
func (b *Browser) Text(id string) string {
	b.t.Helper()
	text, _ := b.Eval(`document.getElementById("` + id + `").innerText`).(string)
	return strings.Join(strings.Fields(text), " ")
}

// Busy returns the processor time of the page's main thread since Open, and its parts for scripts and for
// style and layout. Unlike the time on the clock, they depend little on the machine's other work.
func (b *Browser) Busy() (all, scripts, layout time.Duration) {
	var res struct {
		Metrics []struct {
			Name  string
			Value float64
		}
	}
	require.NoError(b.t, json.Unmarshal(b.call("Performance.getMetrics", nil), &res))
	took := make(map[string]time.Duration)
	for _, m := range res.Metrics {
		took[m.Name] = time.Duration(m.Value*1000) * time.Millisecond
	}
	return took["TaskDuration"], took["ScriptDuration"], took["RecalcStyleDuration"] + took["LayoutDuration"]
}

// Quiet checks that the console is empty.
func (b *Browser) Quiet() {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	require.Empty(b.t, b.complaints)
}

// Shoot saves a screenshot of the whole page.
func (b *Browser) Shoot(file string) {
	var res struct {
		CSSContentSize object
		Data           string
	}
	require.NoError(b.t, json.Unmarshal(b.call("Page.getLayoutMetrics", nil), &res))
	clip := res.CSSContentSize
	clip["scale"] = 1
	require.NoError(b.t, json.Unmarshal(b.call("Page.captureScreenshot",
		object{"captureBeyondViewport": true, "clip": clip}), &res))
	png, err := base64.StdEncoding.DecodeString(res.Data)
	require.NoError(b.t, err)
	require.NoError(b.t, os.WriteFile(file, png, 0o600))
}

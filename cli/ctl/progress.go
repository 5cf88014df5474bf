package ctl

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/docker/go-units"
	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"

	"github.com/shoal-kv/shoal/internal/form"
)

// The intervals at which progress is shown: on a terminal as a bar that is redrawn, elsewhere as lines.
const (
	barEvery  = 100 * time.Millisecond
	lineEvery = 10 * time.Second
)

// progress shows how far an export or import is.
type progress struct {
	w     io.Writer
	verb  string // "exported"
	every time.Duration
	bar   *progressbar.ProgressBar // nil without a terminal
	quiet bool

	rows, bytes  int64 // of keys and values
	began, shown time.Time
}

// newProgress writes to w. total is the size of the file to read in bytes; 0 if unknown.
func newProgress(w io.Writer, verb string, total int64, quiet bool) *progress {
	p := &progress{w: w, verb: verb, quiet: quiet, every: lineEvery, began: time.Now()}
	p.shown = p.began
	file, ok := w.(*os.File)
	if quiet || !ok || !term.IsTerminal(int(file.Fd())) {
		return p
	}
	if total == 0 {
		total = -1 // a spinner
	}
	p.every = barEvery
	p.bar = progressbar.NewOptions64(total,
		progressbar.OptionSetWriter(w), progressbar.OptionShowBytes(true), progressbar.OptionUseIECUnits(true),
		progressbar.OptionSetElapsedTime(true), progressbar.OptionSetPredictTime(total > 0),
		progressbar.OptionClearOnFinish(),
		progressbar.OptionSetSpinnerChangeInterval(0), // redrawn only when there is progress
		progressbar.OptionSetWidth(20), progressbar.OptionThrottle(0),
	)
	return p
}

// add counts finished rows; at is the position in the file.
func (p *progress) add(rows int, bytes, at int64) {
	p.rows += int64(rows)
	p.bytes += bytes
	if p.quiet || time.Since(p.shown) < p.every {
		return
	}
	p.shown = time.Now()
	if p.bar == nil {
		fmt.Fprintln(p.w, p.String())
		return
	}
	p.bar.Describe(fmt.Sprintf("%s %s, %s", p.verb, form.Count(p.rows, "row"), p.rate()))
	_ = p.bar.Set64(at) // the terminal may not be writable
}

// waiting shows why there is no progress.
func (p *progress) waiting(reason error) {
	if p.quiet {
		return
	}
	if p.bar != nil {
		_ = p.bar.Clear() // the terminal may not be writable
	}
	fmt.Fprintln(p.w, "waiting:", form.Printable(reason.Error()))
}

// end removes the bar.
func (p *progress) end() {
	if p.bar != nil {
		_ = p.bar.Finish() // the terminal may not be writable
		p.bar = nil
	}
}

// summary removes the bar and prints the result.
func (p *progress) summary() {
	p.end()
	if !p.quiet {
		fmt.Fprintln(p.w, p.String())
	}
}

func (p *progress) rate() string {
	return fmt.Sprintf("%.0f rows/s", float64(p.rows)/max(time.Since(p.began).Seconds(), 1e-3))
}

// String returns a text such as "exported 1000 rows (1.2MiB of keys and values) in 3.2s, 312 rows/s".
func (p *progress) String() string {
	return fmt.Sprintf("%s %s (%s of keys and values) in %v, %s", p.verb, form.Count(p.rows, "row"),
		units.BytesSize(float64(p.bytes)), time.Since(p.began).Round(10*time.Millisecond), p.rate())
}

// outcome is the answer of export and import with -o json.
type outcome struct {
	Rows    int64 `json:"rows"`
	Bytes   int64 `json:"bytes"`
	Skipped int64 `json:"skipped,omitempty"`
	// Repeated rows have the key of an earlier row. Expired rows were left out, and so were Leased keys.
	Repeated int64   `json:"repeated,omitempty"`
	Expired  int64   `json:"expired,omitempty"`
	Leased   int64   `json:"leased,omitempty"`
	DryRun   bool    `json:"dry_run,omitempty"`
	Seconds  float64 `json:"seconds"`
}

func (p *progress) outcome() outcome {
	return outcome{Rows: p.rows, Bytes: p.bytes, Seconds: time.Since(p.began).Seconds()}
}

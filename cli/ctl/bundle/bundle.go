// Package bundle (internal) collects the state of a cluster in one archive, for the report of an error. Each
// scheduler and each store answers for itself (process.go), and the leading scheduler for the whole cluster
// (cluster.go).
//
// The archive contains no key or value of a user, and no secret: the processes hide them in their logs, and
// hide.go replaces the keys at the boundaries of regions. If a file cannot be collected, the summary names
// it, and the others follow.
package bundle

import (
	"archive/zip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/docker/go-units"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/cli/version"
	"github.com/shoal-kv/shoal/client/pdapi"
)

// atOnce limits the processes that are asked at the same time, and so the memory for their answers.
const atOnce = 4

// Options configure the archive.
type Options struct {
	PD *pdapi.Client
	// Stores are the status addresses of some stores, which know the others. They are for a cluster whose
	// schedulers do not answer.
	Stores []string
	// Timeout limits the wait for one answer.
	Timeout time.Duration
	// Heap adds profiles of the memory, and CPU adds profiles of the processors for this long, if it is not 0.
	Heap bool
	CPU  time.Duration
	// KeyedRules is the prefix of the names of placement rules that contain keys.
	KeyedRules string
	// Tell reports the progress.
	Tell func(line string)
}

// Summary describes what an archive contains, and what is missing.
type Summary struct {
	Time    time.Time `json:"time"`
	Build   string    `json:"build"` // of this program
	Files   int       `json:"files"`
	Missing []Missing `json:"missing"`
}

// Missing lists files that could not be collected, all for the same reason.
type Missing struct {
	Of    string   `json:"of"`
	Files []string `json:"files"`
	Why   string   `json:"why"`
}

// collector writes the archive.
type collector struct {
	Options
	http *http.Client
	hide hider

	mu      sync.Mutex // guards the rest
	zip     *zip.Writer
	summary Summary
	regions int   // that the scheduler knows
	failed  error // the first error of the archive itself
}

// Write writes the archive. It fails if no process answers.
func Write(ctx context.Context, w io.Writer, o Options) (Summary, error) {
	c := &collector{
		Options: o, http: o.PD.HTTPClient(), hide: newHider(), zip: zip.NewWriter(w),
		summary: Summary{Time: time.Now().UTC(), Build: version.Release + " " + version.Hash(), Missing: []Missing{}},
	}
	c.cluster(ctx)
	var asking sync.WaitGroup
	places := make(chan struct{}, atOnce)
	for _, p := range slices.Concat(c.schedulers(ctx), c.stores(ctx)) {
		places <- struct{}{}
		asking.Go(func() {
			c.ask(ctx, p)
			<-places
		})
	}
	asking.Wait()
	if err := ctx.Err(); err != nil {
		return c.summary, err
	}
	if c.summary.Files == 0 {
		why := "there is nobody to ask"
		if len(c.summary.Missing) > 0 {
			why = c.summary.Missing[0].Why
		}
		return c.summary, errors.Errorf("no scheduler and no store answers: %s", why)
	}
	written := c.summary
	written.Files++ // this one
	c.addJSON("summary.json", written)
	if err := c.zip.Close(); c.failed == nil {
		c.failed = err
	}
	return c.summary, c.failed
}

// add writes a file into the archive.
func (c *collector) add(name string, content []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, err := c.create(name).Write(content)
	c.fail(err)
}

// create starts a file in the archive. The writer is valid until the next file starts.
func (c *collector) create(name string) io.Writer {
	w, err := c.zip.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: c.summary.Time})
	if err != nil {
		c.fail(err)
		return io.Discard
	}
	c.summary.Files++
	return w
}

func (c *collector) fail(err error) {
	if c.failed == nil {
		c.failed = err
	}
}

func (c *collector) addJSON(name string, v any) {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		panic(fmt.Sprintf("%s: %v", name, err)) // all that is written was decoded from JSON
	}
	c.add(name, c.hide.sentences(append(text, '\n')))
}

// tell reports the progress.
func (c *collector) tell(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Tell(fmt.Sprintf(format, args...))
}

// lack records files that could not be collected.
func (c *collector) lack(of string, why error, names ...string) {
	text := string(c.hide.sentences([]byte(why.Error())))
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, m := range c.summary.Missing {
		if m.Of == of && m.Why == text {
			c.summary.Missing[i].Files = append(m.Files, names...)
			return
		}
	}
	c.summary.Missing = append(c.summary.Missing, Missing{Of: of, Files: names, Why: text})
}

// size formats a number of bytes.
func size(n int) string { return units.BytesSize(float64(n)) }

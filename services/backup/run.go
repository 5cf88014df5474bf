package backup

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	stderrors "errors"
	"fmt"
	"io/fs"
	random "math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// Two runs that make the same backup do no harm, because neither touches the other's objects. They only load
// the cluster twice. To avoid that, each run writes an object with its name and then lists the place: of two
// runs, at least one sees the other, and withdraws.
//
// A lock object would block all later commands after a kill. A run's object counts only while it is fresh, by
// the dates of the server, so the clocks of the machines do not matter. A run that was paused for longer may
// find that another has taken over.

const (
	runPrefix, runSuffix = "run-", ".json"
	// renewEvery is how often a run writes its object, and runLasts how long that counts.
	renewEvery = 30 * time.Second
	runLasts   = 2 * time.Minute
	// lastWords limits the requests of a run that is ending.
	lastWords = 10 * time.Second
)

func isRun(o storage.Object) bool {
	return strings.HasPrefix(o.Name, runPrefix) && strings.HasSuffix(o.Name, runSuffix)
}

// randomName returns the name of a backup or of a run.
func randomName() string {
	id := make([]byte, 8)
	_, _ = rand.Read(id) // never fails
	return hex.EncodeToString(id)
}

// runRecord is the content of a run's object.
type runRecord struct {
	Host string `json:"host"`
	PID  int    `json:"pid"`
	// Working is set once the run has found no other, and Ended when it does nothing more.
	Working bool `json:"working,omitempty"`
	Ended   bool `json:"ended,omitempty"`
	// Progress is the unfinished manifest of a full backup.
	Progress *Manifest `json:"progress,omitempty"`
}

// run is one start of a command in a place.
type run struct {
	place *storage.Place
	// prefix begins the objects of the runs that do the same work.
	prefix, name string
	record       runRecord
}

// newRun returns a run. host is empty except in tests.
func newRun(place *storage.Place, prefix, host string) *run {
	if host == "" {
		host, _ = os.Hostname() // without a name, no run is known to be dead
	}
	return &run{place: place, prefix: prefix, name: randomName(), record: runRecord{Host: host, PID: os.Getpid()}}
}

func (r *run) object() string { return r.prefix + r.name + runSuffix }

func (r *run) save(ctx context.Context) error {
	text, err := seal(&r.record)
	if err != nil {
		return err
	}
	return r.place.Put(ctx, r.object(), text)
}

// rival is another run that seems to be alive. It is the error of a run that withdraws.
type rival struct {
	storage.Object
	host string
	pid  int
	// silent is the time since it wrote its object.
	silent time.Duration
}

func (v *rival) Error() string {
	return fmt.Sprintf("process %d on %s does the same work", v.pid, form.Printable(v.host))
}

// look writes the run's object, and lists the place. The error is a *rival if the run must withdraw.
func (r *run) look(ctx context.Context) (s sighting, err error) {
	if err := r.save(ctx); err != nil {
		return s, err
	}
	if s.listing, err = r.place.List(ctx); err != nil {
		return s, err
	}
	s.now = time.Now()
	if own, found := find(s.listing, r.object()); found {
		s.now = own.Modified
	}
	for _, o := range s.listing {
		if !strings.HasPrefix(o.Name, r.prefix) || !strings.HasSuffix(o.Name, runSuffix) || o.Name == r.object() {
			continue
		}
		other := runRecord{Host: "an unknown host", Working: true, Ended: s.now.Sub(o.Modified) > runLasts}
		if !other.Ended {
			err := readObject(ctx, r.place, o, func(text []byte) error {
				other.Working = false
				return unseal(text, &other)
			})
			if storage.Interrupted(err) {
				return s, err
			}
			other.Ended = other.Ended || stderrors.Is(err, fs.ErrNotExist) // after other errors its date decides
		}
		switch {
		case other.Ended || r.outlives(&other):
			s.dead = append(s.dead, o)
		case !r.record.Working || other.Working && o.Name < r.object(): // of two that work, only one withdraws
			return s, &rival{o, other.Host, other.PID, s.now.Sub(o.Modified)}
		}
	}
	return s, nil
}

// sighting is the result of a look.
type sighting struct {
	listing []storage.Object
	// dead are the objects of the runs that do not count any more.
	dead []storage.Object
	// now is the server's time.
	now time.Time
}

// outlives reports whether another run was a process of this machine that has ended. So a command continues
// at once after a kill. A container that restarts has the same process ID again.
func (r *run) outlives(other *runRecord) bool {
	if other.Host == "" || other.Host != r.record.Host {
		return false
	}
	p, err := os.FindProcess(other.PID)
	if err != nil {
		return true
	}
	defer func() { _ = p.Release() }() // it has no effect on the process
	return other.PID == r.record.PID || stderrors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

// begin returns when no other run works. Meanwhile it calls waiting after each look, whose error ends
// the wait. The caller calls end after an error too.
func (r *run) begin(ctx context.Context, waiting func(*rival) error) (sighting, error) {
	pauses := wait.Backoff{First: time.Second, Longest: renewEvery / 2}
	for {
		s, err := r.look(ctx)
		var other *rival
		if !stderrors.As(err, &other) {
			r.record.Working = err == nil
			return s, err
		}
		r.end(ctx)
		r.record.Ended = false
		if err := waiting(other); err != nil {
			return s, err
		}
		pause := pauses.Next()
		if !wait.Sleep(ctx, pause/2+random.N(pause)) {
			return s, ctx.Err()
		}
	}
}

// during runs do. Meanwhile it calls renew and looks again, and cancels do if that fails.
func (r *run) during(ctx context.Context, renew func(), do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for wait.Sleep(ctx, renewEvery) {
			renew()
			if _, err := r.look(ctx); err != nil {
				cancel(err)
			}
		}
	})
	err := do(ctx)
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	cancel(nil)
	renewing.Wait()
	return err
}

// end lets other runs begin at once. The object remains only if it has progress, or cannot be deleted.
func (r *run) end(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastWords)
	defer cancel()
	own := storage.Object{Name: r.object(), Encrypted: r.place.Encrypts()}
	r.record.Working, r.record.Ended = false, true
	if r.record.Progress != nil || r.place.Delete(ctx, own) != nil {
		_ = r.save(ctx) // otherwise the next run waits for runLasts, and writes some files again
	}
}

// newestProgress returns the progress that a run in a listing has saved last, or nil.
func newestProgress(ctx context.Context, place *storage.Place, listing []storage.Object) (*Manifest, error) {
	runs := slices.DeleteFunc(slices.Clone(listing), func(o storage.Object) bool { return !isRun(o) })
	slices.SortStableFunc(runs, func(a, b storage.Object) int { return b.Modified.Compare(a.Modified) })
	for _, o := range runs {
		var r runRecord
		err := readObject(ctx, place, o, func(text []byte) error { return unseal(text, &r) })
		if storage.Interrupted(err) || stderrors.As(err, new(*storage.KeyError)) {
			return nil, err
		}
		if m := r.Progress; err == nil && m != nil && m.Format <= format && m.check() == nil {
			return m, nil
		}
	}
	return nil, nil
}

package guard

import (
	"syscall"
	"time"
)

// checkEvery is how often the lease is compared with the clock. A timer would miss a suspension of the
// machine.
const checkEvery = 50 * time.Millisecond

// order is a message from the holder of the lock to the watchdog.
type order struct {
	// Signal is 0, or must be passed on.
	Signal syscall.Signal
	// Renewed and Lost are the results of Job.Lease.
	Renewed time.Time
	Lost    bool
}

// watchdog decides which signals the processes of a job get.
type watchdog struct {
	ttl     time.Duration
	renewed time.Time
	// signal sends a signal to all processes.
	signal func(syscall.Signal)
	// aborted is when the processes got SIGTERM because of the lock, or zero.
	aborted time.Time
}

// run returns the result from ended. If orders is closed, the holder has died, and the lock counts as lost.
func (w *watchdog) run(orders <-chan order, ended <-chan Result) Result {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		select {
		case r := <-ended:
			r.Aborted = !w.aborted.IsZero()
			return r
		case o, open := <-orders:
			if !open {
				orders, o = nil, order{Renewed: w.renewed, Lost: true}
			}
			w.obey(o)
		case <-tick.C:
			w.checkClock()
		}
	}
}

func (w *watchdog) obey(o order) {
	w.renewed = o.Renewed
	if o.Signal != 0 {
		w.signal(o.Signal)
	}
	if o.Lost {
		w.abort()
	}
}

// checkClock sends SIGTERM after 70 % of the TTL, and SIGKILL after 90 % or after the grace period. It
// repeats SIGKILL, because a process may have started another one just before.
func (w *watchdog) checkClock() {
	age, grace := Age(w.renewed), w.ttl/5
	switch {
	case w.aborted.IsZero() && age >= w.ttl/10*7:
		w.abort()
	case !w.aborted.IsZero() && (age >= w.ttl/10*9 || Age(w.aborted) >= grace):
		w.signal(syscall.SIGKILL)
	}
}

func (w *watchdog) abort() {
	if w.aborted.IsZero() {
		w.aborted = time.Now()
		w.signal(syscall.SIGTERM)
	}
}

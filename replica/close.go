package replica

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
)

// leaveTime limits how long Close waits for other leaders, then for the outcomes of the commands in progress,
// and then for the other hosts to receive them.
const leaveTime = 2 * time.Second

// closing is the progress of Close. Its steps run on a goroutine of their own, because each of them may wait
// for the user's code.
type closing struct {
	// answered is closed when all calls have their answers, stopped when the raftstore has stopped, idle when no
	// goroutine uses the disk any more, and done when the disk is closed, with the result err.
	answered, stopped, idle, done chan struct{}
	err                           error
	// awaited is the group whose state machine must return next, or nil.
	awaited atomic.Pointer[Group]
}

// Close hands over the host's leaderships, answers all calls that wait, and stops the host. It returns when
// no state machine or store is in use any more: the writer of a snapshot and the reader of a restore fail
// from now on.
//
// If a call of a state machine or of a store in Config has not returned after twice Settings.HangTimeout,
// Close returns an error. Then the directory and the stores stay in use until that call returns. Close can be
// repeated to wait for that.
func (h *Host) Close() error {
	c := &h.closing
	h.closeOnce.Do(func() {
		if h.store != nil {
			h.leave()
		}
		c.answered, c.stopped = make(chan struct{}), make(chan struct{})
		c.idle, c.done = make(chan struct{}), make(chan struct{})
		go h.shutDown()
	})
	limit := max(2*h.settings.Load().HangTimeout, leaveTime)
	if !closedWithin(c.answered, limit) {
		return errInUse("a function that was passed to Group.Go", limit)
	}
	if h.cfg.ownStores() == "" {
		<-c.stopped // the host's own files may be slow, for example while they ingest a snapshot
	}
	if !closedWithin(c.stopped, leaveTime+limit) || !closedWithin(c.idle, limit) {
		return errInUse(h.awaited(), limit)
	}
	<-c.done
	return c.err
}

func errInUse(call string, limit time.Duration) error {
	return errors.Errorf("%s has not returned for %v: the host's directory and stores are in use until then", call, limit)
}

func closedWithin(c <-chan struct{}, limit time.Duration) bool {
	select {
	case <-c:
		return true
	case <-time.After(limit):
		return false
	}
}

// awaited names what Close waits for.
func (h *Host) awaited() string {
	if g := h.closing.awaited.Load(); g != nil {
		if h.cfg.Snapshots != nil {
			return fmt.Sprintf("Config.Snapshots or the state machine of group %d", g.number)
		}
		return fmt.Sprintf("the state machine of group %d", g.number)
	}
	if stores := h.cfg.ownStores(); stores != "" {
		return "a call of one of the stores [" + stores + "] in Config"
	}
	return "a call of a state machine"
}

func (h *Host) shutDown() {
	c := &h.closing
	h.end(ErrClosed)
	close(c.answered)
	h.disconnectOnce.Do(h.disconnect)
	if h.store != nil {
		h.store.Close()
	}
	close(c.stopped)
	for _, g := range h.sorted() {
		c.awaited.Store(g)
		g.stop()
	}
	c.awaited.Store(nil)
	h.running.Wait()
	close(c.idle)
	c.err = h.closeDisk()
	close(c.done)
}

// leave hands over the host's leaderships, and waits for the outcomes of the commands that this host has
// proposed. Otherwise their callers, also those on other hosts, would not know the outcome.
func (h *Host) leave() {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTime)
	defer cancel()
	h.store.Leave(ctx)
	h.leaving.Store(true)
	ctx, cancel = context.WithTimeout(context.Background(), leaveTime)
	defer cancel()
	for _, g := range h.sorted() {
		for g.waiting.Load() > 0 && g.pause(ctx) == nil {
		}
	}
}

// stopServing ends the connections of other hosts after their calls have received their answers.
func (h *Host) stopServing() {
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		h.grpc.GracefulStop()
	}()
	select {
	case <-answered:
	case <-time.After(leaveTime):
	}
	h.grpc.Stop()
	<-answered
}

// disconnect ends all connections, of a host that may have started only in part.
func (h *Host) disconnect() {
	if h.transport != nil {
		h.transport.Close()
	}
	if h.grpc != nil {
		h.stopServing()
	} else if h.listener != nil {
		_ = h.listener.Close()
	}
	h.conns.Close()
}

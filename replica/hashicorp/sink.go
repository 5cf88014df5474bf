package hashicorp

import (
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

var (
	errCancelled = errors.New("the FSM has cancelled its snapshot")
	errPersisted = errors.New("the sink is used after Persist has returned")
)

// persist writes a snapshot to w. Like hashicorp/raft, it does not require that Persist closes its sink.
func persist(snapshot raft.FSMSnapshot, w io.Writer, id string) (err error) {
	to := &sink{to: w, id: id}
	defer func() {
		if failed := to.end(); err == nil {
			err = failed
		}
	}()
	return snapshot.Persist(to)
}

// sink is a raft.SnapshotSink. It accepts writes after Close, such as a deferred Flush of a buffer, because
// the snapshot would be incomplete without them.
type sink struct {
	to io.Writer
	id string

	mu sync.Mutex
	// err is the first error, which an FSM may ignore.
	err    error
	closed bool
}

func (s *sink) ID() string { return s.id }

func (s *sink) Write(p []byte) (n int, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		n, s.err = s.to.Write(p)
	}
	return n, s.err
}

func (s *sink) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	return s.err
}

// Cancel does nothing after Close, so that Persist can defer it.
func (s *sink) Cancel() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed && s.err == nil {
		s.err = errCancelled
	}
	s.closed = true
	return nil
}

// end returns the first error. It keeps a goroutine that the FSM has left behind from using the writer.
func (s *sink) end() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err, s.err, s.closed = s.err, errPersisted, true
	return err
}

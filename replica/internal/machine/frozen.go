package machine

import (
	"io"

	"github.com/pingcap/errors"
)

// ErrSnapshotInProgress is replica.ErrSnapshotInProgress.
var ErrSnapshotInProgress = errors.NewNoStackError("the state machine is still writing its previous snapshot")

// frozenState is the function that a state machine's Snapshot has returned. It must be called exactly once,
// because the machine may hold a lock, a transaction or a checkpoint until the function returns.
type frozenState struct{ write func(io.Writer) error }

func (f *frozenState) writeTo(w io.Writer) error {
	write := f.write
	f.write = nil
	return write(w)
}

// release calls the function with a writer that fails with cause, unless writeTo has called it.
func (f *frozenState) release(cause error) {
	if f.write != nil {
		_ = f.writeTo(failingWriter{cause})
	}
}

type failingWriter struct{ err error }

func (w failingWriter) Write([]byte) (int, error) { return 0, w.err }

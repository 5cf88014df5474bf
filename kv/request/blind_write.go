package request

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/kv/storage"
)

// BlindWrite is a command whose writes do not depend on the data: they are known when the request arrives.
type BlindWrite struct {
	Uses  Uses
	Batch []storage.Modify
	// Invalid is the reason why there is no batch, or nil.
	Invalid error
	// ForCAS makes the write atomic with compare-and-swaps of the same keys.
	ForCAS bool
	// DeletesRange is Needs.DeletesRange. It requires ForCAS.
	DeletesRange bool
	// Point is set if the command writes one key.
	Point bool
	// Respond returns the response, which is the same for every success.
	Respond func(Failure) Response
}

func (w *BlindWrite) Needs() (needs Needs, err error) {
	if w.ForCAS {
		for i := range w.Batch {
			needs.Latches = append(needs.Latches, w.Batch[i].Key)
		}
	}
	needs.Uses, needs.Short, needs.DeletesRange = w.Uses, w.Point && !w.ForCAS, w.DeletesRange
	return needs, w.Invalid
}

func (w *BlindWrite) Execute(context.Context, storage.Snapshot, time.Time) (Result, error) {
	return Result{Writes: w.Batch, Response: w.Respond(Failure{})}, nil
}

func (w *BlindWrite) Fail(f Failure) Response { return w.Respond(f) }

package status

import (
	"context"
	"net/http"
	"time"
)

// Compacted is the answer of POST /compact: the size of the store's data before and after, in bytes.
type Compacted struct {
	Before uint64 `json:"bytes_before"`
	After  uint64 `json:"bytes_after"`
}

// compact answers when the store is compacted, or 409 with the reason. The compaction ends early if the
// client disconnects.
func compact(w http.ResponseWriter, r *http.Request, do func(context.Context) (Compacted, error)) {
	// It may take hours. Without a connection, as in tests, there is no deadline to remove.
	control := http.NewResponseController(w)
	_, _ = control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{})
	done, err := do(r.Context())
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	writeJSON(w, done)
}

package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
)

const (
	// catchUpEvery is the interval at which a store checks whether it has caught up.
	catchUpEvery = 200 * time.Millisecond
	// checksPerHeartbeat is the number of these checks after which it asks the scheduler again.
	checksPerHeartbeat = 5
)

// catchUp is the state of the probe that proto/registration/caught_up.go describes.
type catchUp struct{ lacks atomic.Pointer[string] }

// missing describes what the store lacks to have caught up, and returns "" once it has.
func (c *catchUp) missing() string {
	if text := c.lacks.Load(); text != nil {
		return *text
	}
	return "it has just started"
}

// missingOf combines the scheduler's judgement, which may be nil, with the regions whose replicas lag.
func missingOf(judged *registration.CatchUp, lagging []uint64) string {
	switch {
	case len(lagging) > 0:
		return fmt.Sprintf("%d of its replicas lag or find no majority, such as that of region %d", len(lagging), lagging[0])
	case judged == nil:
		return "no scheduler of this release has answered it yet"
	}
	return judged.Missing
}

// awaitCatchUp returns when the store has caught up, or ctx ends. The result never changes back: if the
// failure of one store made the others fail their probes, Kubernetes could not tell which pod to replace.
func (n *Node) awaitCatchUp(ctx context.Context) {
	tick := time.NewTicker(catchUpEvery)
	defer tick.Stop()
	for checks := 1; ; checks++ {
		// The judgement is read first, so that the check below includes each replica that it has counted.
		var judged *registration.CatchUp
		if told := n.scheduler.cluster.Load(); told != nil {
			judged = told.CatchUp
		}
		lagging, err := n.store.Lagging(ctx)
		if err != nil {
			return
		}
		missing := missingOf(judged, lagging)
		n.catchUp.lacks.Store(&missing)
		if missing == "" {
			n.logger.Info("the store has caught up")
			n.store.RequestHeartbeat()
			return
		}
		if judged != nil && judged.Missing != "" && checks%checksPerHeartbeat == 0 {
			n.store.RequestHeartbeat()
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

//go:build e2e

package year

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"sync/atomic"

	"github.com/stretchr/testify/assert"
)

// startCounter counts through the gateway. Each step is applied once, and a watch sees each step once.
func (y *year) startCounter() {
	var count atomic.Int64
	y.clients.start(&client{name: "HTTP counter", pause: 2 * poll, attempt: func(context.Context) error {
		a, err := y.web.call("POST /atomic", `{"ops":[{"op":"add","key":"count/steps","by":"1"}]}`, once())
		if err == nil {
			now := int64(number(a.Results[0].Value))
			assert.Equal(y.t, count.Swap(now)+1, now, "the counter")
		}
		return err
	}})
	w := &counterWatch{web: y.web}
	y.clients.start(&client{name: "HTTP watch", pause: poll, attempt: func(context.Context) (err error) {
		for goal := int(count.Load()); err == nil && w.seen < goal; {
			err = w.next()
		}
		return err
	}})
}

// counterWatch follows the counter with long polls, as the manual describes.
type counterWatch struct {
	*web
	from string
	seen int
}

func (w *counterWatch) next() error {
	if w.from == "" {
		a, err := w.call("GET /scan?prefix=count/", "", nil)
		if err == nil && len(a.Rows) > 0 {
			w.from, w.seen = a.Timestamp, number(a.Rows[0].Value)
		}
		return err
	}
	a, err := w.call("GET /watch?prefix=count/&wait=5s&from="+w.from, "", nil, http.StatusGone)
	for _, change := range a.Changes {
		assert.Equal(w.t, w.seen+1, number(change.Value), "the watch of the counter")
		w.seen = number(change.Value)
	}
	w.from = a.Timestamp // empty after status 410
	return cmp.Or(err, a.expect(http.StatusOK))
}

// startSpoolWriter sends numbered rows to the spool. Each row that it has accepted must reach the cluster.
func (y *year) startSpoolWriter() {
	var accepted atomic.Int64
	y.clients.start(&client{name: "spool writer", pause: 2 * poll, attempt: func(ctx context.Context) error {
		row := fmt.Sprintf(`{"key":"row/%06d","value":"spooled"}`, accepted.Load())
		a, err := send(ctx, http.DefaultClient, http.MethodPost, y.spool.url+"/write?consistency=any", row)
		if err := cmp.Or(err, a.expect(http.StatusOK, http.StatusAccepted)); err != nil {
			return err
		}
		accepted.Add(1)
		return nil
	}})
	y.checks = append(y.checks, func() {
		n := int(accepted.Load())
		y.await("the spool's rows", func() error {
			a := y.tenant("web", fmt.Sprintf("GET /count?start=row/&end=row/%06d", n), "", http.StatusOK)
			return unless(number(a.Count.String()) == n, "the cluster has %s of the spool's %d rows", a.Count, n)
		})
	})
}

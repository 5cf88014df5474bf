package pdapi

import (
	"context"
	stderrors "errors"
	"fmt"
	"net/http"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Stores returns all stores except removed ones.
func (c *Client) Stores(ctx context.Context) ([]api.Store, error) { return c.stores(ctx, "/stores") }

// AllStores returns all stores, including removed ones.
func (c *Client) AllStores(ctx context.Context) ([]api.Store, error) {
	return c.stores(ctx, "/stores?state=0&state=1&state=2")
}

func (c *Client) stores(ctx context.Context, path string) ([]api.Store, error) {
	var res api.Stores
	return res.Stores, c.get(ctx, path, &res)
}

// Store returns one store.
func (c *Client) Store(ctx context.Context, id uint64) (api.Store, error) {
	var res api.Store
	return res, c.get(ctx, fmt.Sprintf("/store/%d", id), &res)
}

// DeleteStore starts to drain a store. With force, the store counts as destroyed, and this cannot be undone.
func (c *Client) DeleteStore(ctx context.Context, id uint64, force bool) (string, error) {
	path := fmt.Sprintf("/store/%d", id)
	if force {
		path += "?force=true"
	}
	return c.tell(ctx, http.MethodDelete, path, nil)
}

// SetStoreState with Up stops the draining of a store.
func (c *Client) SetStoreState(ctx context.Context, id uint64, state string) (string, error) {
	return c.tell(ctx, http.MethodPost, fmt.Sprintf("/store/%d/state?state=%s", id, state), nil)
}

// LabelStore sets labels; an empty value removes a label. With replace, it also removes all other labels.
func (c *Client) LabelStore(ctx context.Context, id uint64, labels map[string]string, replace bool) (string, error) {
	path := fmt.Sprintf("/store/%d/label", id)
	if replace {
		path += "?force=true"
	}
	return c.tell(ctx, http.MethodPost, path, labels)
}

// WeighStore sets a store's share of leaders and of data, relative to a store of weight 1.
func (c *Client) WeighStore(ctx context.Context, id uint64, leader, region float64) (string, error) {
	return c.tell(ctx, http.MethodPost, fmt.Sprintf("/store/%d/weight", id),
		api.StoreWeightRequest{Leader: &leader, Region: &region})
}

// StoreLimits returns the limits of all stores by id.
func (c *Client) StoreLimits(ctx context.Context) (map[uint64]api.StoreLimit, error) {
	var res map[uint64]api.StoreLimit
	return res, c.get(ctx, "/stores/limit", &res)
}

// LimitStore sets a limit of one store, or of all stores if the id is 0.
func (c *Client) LimitStore(ctx context.Context, id uint64, kind string, rate float64) (string, error) {
	path := "/stores/limit"
	if id != 0 {
		path = fmt.Sprintf("/store/%d/limit", id)
	}
	return c.tell(ctx, http.MethodPost, path, api.StoreLimitRequest{Type: kind, Rate: rate})
}

// ForgetTombstones deletes the records of removed stores.
func (c *Client) ForgetTombstones(ctx context.Context) (string, error) {
	return c.tell(ctx, http.MethodDelete, "/stores/remove-tombstone", nil)
}

const (
	drainPoll = 200 * time.Millisecond
	// drainTold is the interval of reports while nothing changes.
	drainTold = 10 * time.Second
)

// WaitDrained waits until a store that is being drained is a tombstone. It reports the progress, and what
// keeps regions there, at each change and at regular intervals. It repeats requests that fail.
func (c *Client) WaitDrained(ctx context.Context, id uint64, tell func(left string)) error {
	poll := time.NewTicker(drainPoll)
	defer poll.Stop()
	last, stays, told := "", "", time.Time{}
	for {
		s, err := c.Store(ctx, id)
		var refused *Error
		switch {
		case err == nil && s.Store.StateName == api.Tombstone:
			return nil
		case err == nil && s.Store.StateName == api.Up:
			return errors.Errorf("store %d is %s: somebody has taken it back", id, s.Store.StateName)
		case stderrors.As(err, &refused) && refused.Code == http.StatusNotFound:
			return err
		}
		now := fmt.Sprintf("store %d: %s left, it leads %d", id, form.Count(s.Status.RegionCount, "region"),
			s.Status.LeaderCount)
		if err != nil {
			now = err.Error()
		}
		if late := time.Since(told) > drainTold; now != last || late {
			tell(now)
			if why := c.WhyNotDrained(ctx, id); why != stays || late {
				if stays = why; why != "" {
					tell(why)
				}
			}
			last, told = now, time.Now()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-poll.C:
		}
	}
}

// WaitLeadsNothing waits until a store leads no region. It reports the progress at each change.
func (c *Client) WaitLeadsNothing(ctx context.Context, id uint64, tell func(left string)) error {
	poll := time.NewTicker(drainPoll)
	defer poll.Stop()
	last := -1
	for {
		s, err := c.Store(ctx, id)
		switch {
		case err != nil:
			return err
		case s.Status.LeaderCount == 0:
			return nil
		case s.Status.LeaderCount != last:
			last = s.Status.LeaderCount
			tell(fmt.Sprintf("store %d: it leads %d", id, last))
		}
		select {
		case <-ctx.Done():
			return errors.Errorf("it still leads %s, which perhaps no other store can lead now", form.Count(last, "region"))
		case <-poll.C:
		}
	}
}

// WhyNotDrained returns what keeps regions on a store that is being drained, and what to do about it; empty
// if nothing does, or if the scheduler does not say.
func (c *Client) WhyNotDrained(ctx context.Context, id uint64) string {
	e, err := c.ExplainBalance(ctx)
	if err != nil {
		return ""
	}
	for _, d := range e.Drains {
		if d.Store == id && d.Stays != "" {
			if d.Do == "" {
				return d.Stays
			}
			return d.Stays + ". What to do: " + d.Do
		}
	}
	return ""
}

package pdapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// Schedulers returns the names of the running balancers; with a status, of those that are paused or disabled.
func (c *Client) Schedulers(ctx context.Context, status string) ([]string, error) {
	path := "/schedulers"
	if status != "" {
		path += "?status=" + status
	}
	var res []string
	return res, c.get(ctx, path, &res)
}

// Diagnose returns the diagnosis of a balancer.
func (c *Client) Diagnose(ctx context.Context, name string) (api.Diagnosis, error) {
	var res api.Diagnosis
	return res, c.get(ctx, "/schedulers/diagnostic/"+url.PathEscape(name), &res)
}

// AddScheduler starts a balancer; some kinds need stores.
func (c *Client) AddScheduler(ctx context.Context, name string, stores []uint64) (string, error) {
	req := api.BalancerRequest{Name: name, Stores: stores}
	if len(stores) > 0 {
		req.Store = stores[0] // PD reads only this field
	}
	return c.tell(ctx, http.MethodPost, "/schedulers", req)
}

// RemoveScheduler removes a balancer.
func (c *Client) RemoveScheduler(ctx context.Context, name string) (string, error) {
	return c.tell(ctx, http.MethodDelete, "/schedulers/"+url.PathEscape(name), nil)
}

// PauseScheduler pauses a balancer, or "all" of them, for some time; 0 ends the pause.
func (c *Client) PauseScheduler(ctx context.Context, name string, pause time.Duration) (string, error) {
	delay := int64(pause / time.Second)
	return c.tell(ctx, http.MethodPost, "/schedulers/"+url.PathEscape(name), api.PauseRequest{Delay: &delay})
}

// BalancerConfig returns the configuration of one balancer.
func (c *Client) BalancerConfig(ctx context.Context, name string) (api.BalancerConfig, error) {
	var res api.BalancerConfig
	return res, c.get(ctx, schedulerConfig(name, "list"), &res)
}

// AddSchedulerStore adds a store to those that a balancer works for.
func (c *Client) AddSchedulerStore(ctx context.Context, name string, store uint64) (string, error) {
	return c.tell(ctx, http.MethodPost, schedulerConfig(name, "config"), api.BalancerRequest{Name: name, Store: store})
}

// RemoveSchedulerStore removes a store from those that a balancer works for; the balancer ends with the last
// one.
func (c *Client) RemoveSchedulerStore(ctx context.Context, name string, store uint64) (string, error) {
	return c.tell(ctx, http.MethodDelete, schedulerConfig(name, fmt.Sprintf("delete/%d", store)), nil)
}

// SetSchedulerBatch sets the number of operators that a balancer makes at once.
func (c *Client) SetSchedulerBatch(ctx context.Context, name string, batch int) (string, error) {
	return c.tell(ctx, http.MethodPost, schedulerConfig(name, "config"), api.BalancerRequest{Name: name, Batch: &batch})
}

func schedulerConfig(name, rest string) string {
	return "/scheduler-config/" + url.PathEscape(name) + "/" + rest
}

package pdapi

import (
	"context"
	"net/http"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Cluster returns what the scheduler sends to every store about the cluster. Data is empty for a cluster that
// no client has used.
func (c *Client) Cluster(ctx context.Context) (told registration.Cluster, err error) {
	return told, c.own(ctx, "/cluster", &told)
}

// Upgrade returns the state of the cluster's upgrade.
func (c *Client) Upgrade(ctx context.Context) (res api.Upgrade, err error) {
	return res, c.own(ctx, "/upgrade", &res)
}

// FinishUpgrade finishes the upgrade, after which earlier builds cannot run again. It returns the scheduler's
// message.
func (c *Client) FinishUpgrade(ctx context.Context) (said string, err error) {
	return said, c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/upgrade/finish", nil, &said)
}

package pdapi

import (
	"context"
	stderrors "errors"
	"fmt"
	"net/http"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Cluster returns what the scheduler sends to every store about the cluster. Data is empty for a cluster that
// no client has used. A scheduler that does not know the request is of an earlier release, whose clusters
// have raw data.
func (c *Client) Cluster(ctx context.Context) (told registration.Cluster, err error) {
	err = c.own(ctx, "/cluster", &told)
	var refused *Error
	if stderrors.As(err, &refused) && refused.Code == http.StatusNotFound {
		return registration.Cluster{Data: registration.RawData}, nil
	}
	return told, err
}

// Upgrade returns the state of the cluster's upgrade.
func (c *Client) Upgrade(ctx context.Context) (res api.Upgrade, err error) {
	return res, leading(c.own(ctx, "/upgrade", &res))
}

// leading explains the error of a scheduler whose build does not know upgrades.
func leading(err error) error {
	var refused *Error
	if stderrors.As(err, &refused) && refused.Code == http.StatusNotFound {
		return fmt.Errorf("the scheduler that leads is of an earlier release: upgrade the schedulers first (%w)", err)
	}
	return err
}

// FinishUpgrade finishes the upgrade, after which earlier builds cannot run again. It returns the scheduler's
// message.
func (c *Client) FinishUpgrade(ctx context.Context) (said string, err error) {
	return said, leading(c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/upgrade/finish", nil, &said))
}

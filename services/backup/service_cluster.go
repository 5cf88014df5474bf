package backup

import (
	"context"
	stderrors "errors"
	"fmt"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// Attend is Serve for the whole life of a cluster. It waits for a cluster that is not there yet, and
// continues with one that has restored it. That cluster gets a new service, because no earlier generation is
// its own.
func Attend(ctx context.Context, conn *client.Cluster, place *storage.Place, o Schedule) error {
	for running, warned := true, ""; running; running = wait.Sleep(ctx, client.CheckEvery) {
		var c *Cluster
		former := conn.ID()
		err := conn.Follow(ctx, o.Keyspace)
		if former != 0 && former != conn.ID() {
			o.Say(fmt.Sprintf("cluster %d has restored cluster %d, and is backed up from now on", conn.ID(), former))
		}
		if err == nil {
			c, err = Connect(ctx, conn)
		}
		if err == nil {
			warned, err = "", conn.While(ctx, func(ctx context.Context) error { return Serve(ctx, c, place, o) })
			c.Close()
			if !stderrors.As(err, new(*client.OtherClusterError)) {
				return err
			}
		}
		if ctx.Err() == nil && err.Error() != warned {
			warned = err.Error()
			o.Warn(warned + "; the service tries again")
		}
	}
	return nil
}

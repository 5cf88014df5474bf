package ctl

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/registration"
)

// connection is the client of one command, or of all commands of a shell.
type connection struct {
	// keep leaves the client open for the next command.
	keep bool

	// At most one client is open: raw for raw keys, or txn for transactions.
	raw, txn *kvclient.Client
	data     registration.Data // empty while the cluster is unused, so that its kind may change
	cluster  string            // the result of options.cluster when the client was opened

	// reached is the Cluster that the open client uses. The command that opened the client normally closes the
	// Cluster. If the client outlives that command, leave sets ownsReached, and closeWithin closes the Cluster.
	reached     *client.Cluster
	ownsReached bool
}

// connected runs an action with a client. It opens a new client unless the open one still works.
func (o *options) connected(ctx context.Context, chosen keySet, action func(c *connection) error) error {
	c := o.connection
	err := c.open(ctx, o, chosen)
	if err == nil {
		err = action(c)
	}
	if err != nil || !c.keep {
		c.closeWithin(ctx) // after an error the next command connects again
	}
	return o.explain(ctx, err)
}

func (c *connection) open(ctx context.Context, o *options, chosen keySet) (err error) {
	if c.cluster != o.cluster() {
		c.close()
	}
	c.cluster = o.cluster()
	if o.keyspace != "" {
		txn, err := o.keyspaceUsesTxn(ctx, o.keyspace, chosen)
		if err != nil {
			return err
		}
		err = c.openClient(ctx, o, txn)
		if code := errcode.Of(err); code == errcode.NoKeyspace || code == errcode.Denied {
			_, refusal := o.recordedKeys(ctx, o.keyspace) // it names the flag, and omits the protocol's words
			return cmp.Or(refusal, err)
		}
		return err
	}
	held := c.data
	if held == "" {
		if held, err = o.heldData(ctx); err != nil {
			return err
		}
	}
	data, err := o.dataFor(ctx, held, chosen)
	if err == nil {
		err = c.openClient(ctx, o, data.HasTransactions())
	}
	c.data = held
	return err
}

// openClient opens a client for raw keys or for transactions, unless it is open.
func (c *connection) openClient(ctx context.Context, o *options, txn bool) error {
	cluster, err := o.reach()
	switch {
	case err != nil:
	case txn && c.txn == nil:
		c.close()
		c.reached = cluster
		c.txn, err = openKeys(ctx, cluster, o.keyspace, txnKeys)
	case !txn && c.raw == nil:
		c.close()
		c.reached = cluster
		c.raw, err = openKeys(ctx, cluster, o.keyspace, rawKeys)
	}
	return err
}

// openKeys opens a client that records the stores' refusals.
func openKeys(ctx context.Context, cluster *client.Cluster, keyspace string, set keySet) (*kvclient.Client, error) {
	return kvclient.Open(ctx, cluster, kvclient.Options{
		Keyspace: keyspace, Raw: set == rawKeys, UnlimitedReads: true, Grace: time.Second,
		Wrap: func(env keyclient.Env) keyclient.Env { return notingEnv{env} },
	})
}

// cluster identifies the cluster, the certificates for it, and the keyspace.
func (o *options) cluster() string {
	return strings.Join([]string{o.pd, o.files.CA, o.files.Cert, o.files.Key, o.keyspace, string(o.kind)}, "\n")
}

// close closes the client. Errors are ignored, because the command already has its answer.
func (c *connection) close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	c.closeWithin(ctx)
}

const closeTimeout = 5 * time.Second

// closeWithin waits until the client's commits have left no lock, because the process may exit next, but not
// beyond the end of ctx: readers resolve the locks that remain.
func (c *connection) closeWithin(ctx context.Context) {
	if c.txn != nil {
		c.txn.Close(ctx)
	}
	if c.raw != nil {
		c.raw.Close(ctx)
	}
	if c.ownsReached {
		c.reached.Close()
	}
	c.raw, c.txn, c.data = nil, nil, ""
	c.reached, c.ownsReached = nil, false
}

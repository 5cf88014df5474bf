package ctl

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/proto/registration"
)

// connection is the client of one command, or of all commands of a shell.
type connection struct {
	// keep leaves the client open for the next command.
	keep bool

	// At most one client is open: raw for raw keys, and own or txn for transactions. Only the commands
	// that inspect locks and versions need txn.
	raw     *rawkv.Client
	own     *txnClient
	txn     *txnkv.Client
	data    registration.Data // empty while the cluster is unused, so that its kind may change
	cluster string            // what the client was opened with
	verbose bool
}

// with runs an action on the cluster's records. cf is a column family of raw keys, or empty.
func (o *options) with(ctx context.Context, cf string, txn bool, action func(r records) error) error {
	return o.connectedBy(ctx, txn, (*connection).openOwn, func(c *connection) error {
		switch {
		case c.own == nil:
			return action(rawRecords{c.raw.SetColumnFamily(cf)})
		case cf != "":
			return errors.New("--cf is for raw keys, and this cluster holds transactions: " + o.ctl("mvcc KEY") +
				" shows what is in their column families")
		}
		return action(&txnRecords{txnClient: c.own})
	})
}

// connected runs an action with a client. It opens a new client unless the open one still works. With txn, it
// treats an unused cluster as one with transactions.
func (o *options) connected(ctx context.Context, txn bool, action func(c *connection) error) error {
	return o.connectedBy(ctx, txn, (*connection).openTxn, action)
}

// An opener opens one of a connection's clients, unless it is open.
type opener func(c *connection, ctx context.Context, o *options, cluster *client.Cluster) error

func (o *options) connectedBy(ctx context.Context, txn bool, forTxn opener, action func(c *connection) error) error {
	c := o.connection
	err := c.open(ctx, o, txn, forTxn)
	if err == nil {
		err = action(c)
	}
	if err != nil || !c.keep {
		c.closeWithin(ctx) // after an error the next command connects again
	}
	return o.explain(ctx, err)
}

func (c *connection) open(ctx context.Context, o *options, txn bool, forTxn opener) error {
	if c.cluster != o.cluster() || c.verbose != o.verbose {
		c.close()
	}
	c.cluster, c.verbose = o.cluster(), o.verbose
	if o.keyspace != "" {
		return c.openClient(ctx, o, txn, forTxn)
	}
	space := keySpace{cmp.Or(o.kind, c.data)}
	if space.data == "" {
		pd, err := o.api()
		if err != nil {
			return err
		}
		if space, err = keySpaceOf(ctx, pd); err != nil {
			return err
		}
	}
	held := space.data
	if txn {
		if err := space.becomeTxn(); err != nil {
			return err
		}
	}
	err := c.openClient(ctx, o, space.data.HasTransactions(), forTxn)
	c.data, o.rawInUnused = held, space.data == ""
	return err
}

// openClient opens a client for raw keys or for transactions, unless it is open.
func (c *connection) openClient(ctx context.Context, o *options, txn bool, forTxn opener) error {
	cluster, err := o.reach()
	switch {
	case err != nil:
	case txn:
		err = forTxn(c, ctx, o, cluster)
	case c.raw == nil:
		c.close()
		c.raw, err = rawclient.Raw(ctx, cluster, o.keyspace)
	}
	return err
}

func (c *connection) openOwn(ctx context.Context, o *options, cluster *client.Cluster) (err error) {
	if c.own == nil {
		c.close()
		c.own, err = openTxnClient(ctx, cluster, o.keyspace)
	}
	return err
}

func (c *connection) openTxn(ctx context.Context, o *options, cluster *client.Cluster) (err error) {
	if c.txn == nil {
		c.close()
		c.txn, err = rawclient.Txn(ctx, cluster, o.keyspace)
	}
	return err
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
	if c.own != nil {
		c.own.kv.Close(ctx)
	}
	if c.raw != nil {
		_ = c.raw.Close()
	}
	if c.txn != nil {
		_ = c.txn.Close()
	}
	c.raw, c.own, c.txn, c.data = nil, nil, nil, ""
}

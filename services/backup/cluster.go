package backup

import (
	"bytes"
	"cmp"
	"context"
	stderrors "errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/errors"
	brpb "github.com/pingcap/kvproto/pkg/brpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// Cluster is a running cluster.
type Cluster struct {
	conn      *client.Cluster
	pd        *pdapi.Client
	scheduler *pdgrpc.Client
	client    *kvclient.Client
	id        uint64

	mu     sync.Mutex
	busy   map[uint64]int // requests under way, by store
	stores int
}

// Connect opens the clients that backups and restores need.
func Connect(ctx context.Context, conn *client.Cluster) (*Cluster, error) {
	stores, err := conn.API().Stores(ctx)
	if err != nil {
		return nil, err
	}
	c := &Cluster{conn: conn, pd: conn.API(), stores: len(stores), busy: map[uint64]int{}}
	if c.client, err = c.openKeys(ctx, ""); err != nil {
		return nil, err
	}
	c.id, c.scheduler = conn.ID(), c.client.Scheduler()
	return c, nil
}

// Close closes the clients of Connect.
func (c *Cluster) Close() { c.client.Close(context.Background()) } // it has no commits to wait for

// otherDataError means that a backup is of another cluster, or of another kind of data.
type otherDataError struct{ error }

// check returns an otherDataError unless the cluster can continue a backup.
func (c *Cluster) check(ctx context.Context, m *Manifest) error {
	if m.Cluster != c.id {
		return otherDataError{errors.Errorf("the backup in %s is of cluster %d, and this is cluster %d", m.place, m.Cluster, c.id)}
	}
	now, err := c.pd.Cluster(ctx)
	if err == nil && now.Data != m.Data {
		return otherDataError{errors.Errorf("the backup in %s has %s data, and the cluster now holds %s data: make another backup",
			m.place, m.Data, now.Data)}
	}
	if err != nil || m.Keyspace == "" {
		return err
	}
	name, err := c.deletedKeyspace(ctx, m) // a watcher would follow a later keyspace with the same name
	if name != "" {
		return otherDataError{errors.Errorf("keyspace %q was deleted after the backup in %s: make another backup", name, m.place)}
	}
	return err
}

// deletedKeyspace returns the name of a keyspace of a backup that the cluster has deleted or is deleting, or
// "".
func (c *Cluster) deletedKeyspace(ctx context.Context, m *Manifest) (string, error) {
	all, err := c.pd.Keyspaces(ctx)
	if err != nil {
		return "", err
	}
	kept := make(map[uint32]bool)
	for _, k := range all {
		kept[k.ID] = k.State != api.KeyspaceArchived
	}
	for _, k := range m.Keyspaces {
		if !kept[k.ID] {
			return k.Name, nil
		}
	}
	return "", nil
}

// hasTTL reports whether the stores keep raw values with their expiry.
func (c *Cluster) hasTTL(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	stores, err := c.scheduler.GetAllStores(ctx)
	return slices.ContainsFunc(stores, registration.MarkedTTL), err
}

// timestamp returns a new timestamp.
func (c *Cluster) timestamp(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	ts, err := c.scheduler.NextTimestamp(ctx)
	return ts, errors.Annotate(err, "the schedulers give no timestamp")
}

// openKeys opens a client for the transactions of a keyspace, or for those outside of keyspaces. The client
// repeats its requests until their context ends, so each call needs a timeout.
func (c *Cluster) openKeys(ctx context.Context, keyspace string) (*kvclient.Client, error) {
	return kvclient.Open(ctx, c.conn, kvclient.Options{Keyspace: keyspace, UnlimitedReads: true, Restores: true})
}

// scan calls visit for the present rows of a range, also the reserved ones, until it returns false.
func (c *Cluster) scan(ctx context.Context, keyspace string, keys keyrange.Range, visit func(kvclient.Row) bool) error {
	client, err := c.openKeys(ctx, keyspace)
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	now, err := c.timestamp(ctx)
	for more, limit := true, 1; more && err == nil; limit = batchRows { // the first row may be enough
		var rows []kvclient.Row
		err = atRate(ctx, func(ctx context.Context) (err error) {
			rows, more, err = client.Page(ctx, kvclient.Snapshot{TS: now}, kvclient.Scan{Range: keys, Receipts: true}, limit)
			return err
		})
		for _, row := range rows {
			if keys.Start = keyrange.After(row.Key); !visit(row) {
				return err
			}
		}
	}
	return err
}

// atRate makes a read as soon as the rates of its keyspace allow that.
func atRate(ctx context.Context, read func(context.Context) error) error {
	return kvclient.AtRate(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, retryTimeout)
		defer cancel()
		return read(ctx)
	})
}

// replica is the replica of a region that serves a request.
type replica struct {
	*grpc.ClientConn
	store  uint64
	region uint64
	// request has the context, and the region's share of the keys.
	request brpb.BackupRequest
	// leave lets the next part begin. A call that goes on after the store has sent its last row calls it.
	leave func()
}

// selects completes the request for rows: raw ones, or those of transactions that have changed after since,
// as of the timestamp at. held is the cluster's kind of data.
func (r *replica) selects(held registration.Data, since, at uint64) {
	q := &r.request
	mode, _ := keyspace.ModeOf(q.StartKey)
	switch {
	case held == registration.RawData:
		q.IsRawKv = true
	case held == registration.KeyspaceData && mode == keyspace.Raw:
		q.IsRawKv, q.Context.ApiVersion = true, keyspace.V2
	default:
		q.StartVersion, q.EndVersion = since, at
	}
}

// retryTimeout is how long the requests for a part may fail before the command gives up, so that a store can
// restart meanwhile.
const retryTimeout = 2 * time.Minute

// The pause between two attempts.
const (
	firstPause   = 50 * time.Millisecond
	longestPause = 2 * time.Second
)

// each calls do for all parts of the spans. Each part lies in one region. At most limit calls run at the same
// time, and as many of them use a store as there are stores. An error of do that is not temporary ends all
// calls.
func (c *Cluster) each(ctx context.Context, spans []keyrange.Range, limit int,
	do func(context.Context, *replica) error,
) error {
	boundaries, err := c.boundaries(ctx)
	if err != nil {
		return err
	}
	group, until := errgroup.WithContext(ctx)
	slots := make(chan struct{}, max(2, c.stores))
	group.SetLimit(limit)
	for _, s := range spans {
		for _, part := range divide(s, boundaries) {
			if until.Err() != nil {
				break
			}
			slots <- struct{}{}
			freeSlot := sync.OnceFunc(func() { <-slots })
			group.Go(func() error {
				defer freeSlot()
				return c.serve(until, part, freeSlot, do)
			})
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return ctx.Err() // some parts may not have started
}

// boundaries returns the start keys of all regions except the first, in order.
func (c *Cluster) boundaries(ctx context.Context) (keys [][]byte, err error) {
	regions, err := c.pd.Regions(ctx)
	for _, r := range regions {
		if len(r.StartKey) > 0 {
			keys = append(keys, r.StartKey)
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return keys, err
}

// sizeOf estimates the size of the data in spans.
func (c *Cluster) sizeOf(ctx context.Context, spans []keyrange.Range) (bytes uint64, err error) {
	regions, err := c.pd.Regions(ctx)
	for _, r := range regions {
		if slices.ContainsFunc(spans, func(s keyrange.Range) bool { return s.Contains(r.StartKey) }) {
			bytes += r.Size << 20
		}
	}
	return bytes, err
}

// divide divides a span at those boundaries that lie in it.
func divide(s keyrange.Range, boundaries [][]byte) (parts []keyrange.Range) {
	for _, b := range boundaries {
		if s.Contains(b) && !bytes.Equal(b, s.Start) {
			parts = append(parts, keyrange.Range{Start: s.Start, End: b})
			s.Start = b
		}
	}
	return append(parts, s)
}

// serve calls do for the regions that now contain a part, one after the other. Regions may have been split or
// merged since their boundaries were read. freeSlot is called when do leaves its replica.
func (c *Cluster) serve(ctx context.Context, part keyrange.Range, freeSlot func(),
	do func(context.Context, *replica) error,
) error {
	for {
		var end []byte
		attempts, failing := 0, time.Time{}
		err := c.conn.OnRegion(ctx, part.Start, func(r client.Region) error {
			end = part.Intersect(keyrange.Range{End: r.Meta.EndKey}).End
			return c.attempt(ctx, r.Meta, c.choose(r, attempts), part, freeSlot, do)
		}, func(err error) error {
			attempts, failing = attempts+1, cmp.Or(failing, time.Now())
			switch {
			case !temporary(err):
				return err
			case time.Since(failing) > retryTimeout:
				return errors.Annotatef(err, "no replica has served a region for %s", retryTimeout)
			}
			return nil
		})
		if err != nil || bytes.Equal(end, part.End) {
			return err
		}
		part.Start = end
	}
}

// attempt calls do for a chosen replica, with its region's share of a part.
func (c *Cluster) attempt(ctx context.Context, r *metapb.Region, peer *metapb.Peer, part keyrange.Range,
	freeSlot func(), do func(context.Context, *replica) error,
) error {
	last := part.End
	part = part.Intersect(keyrange.Range{End: r.EndKey})
	release := sync.OnceFunc(func() { c.release(peer.StoreId) })
	defer release()
	conn, err := c.conn.Store(ctx, peer.StoreId)
	if err != nil {
		return err
	}
	at := &replica{ClientConn: conn, store: peer.StoreId, region: r.Id}
	at.leave = func() {
		release()
		if bytes.Equal(part.End, last) { // else the next region needs the slot
			freeSlot()
		}
	}
	at.request = brpb.BackupRequest{
		StartKey: part.Start, EndKey: part.End,
		Context: &kvrpcpb.Context{ClusterId: c.id, RegionId: r.Id, RegionEpoch: r.RegionEpoch, Peer: peer, ReplicaRead: true},
	}
	err = do(ctx, at)
	if stderrors.As(err, new(*fs.PathError)) || stderrors.As(err, new(*storage.RequestError)) {
		return err // the place of the backup has failed, not the store
	}
	return errors.Annotatef(err, "store %d", peer.StoreId)
}

// choose returns the replica on the store with the fewest requests. Followers are preferred, because leaders
// serve the clients; every second attempt goes to the leader.
func (c *Cluster) choose(r client.Region, attempt int) *metapb.Peer {
	c.mu.Lock()
	defer c.mu.Unlock()
	chosen := r.Leader
	if attempt%2 == 0 {
		for _, p := range r.Meta.Peers {
			same := func(q *metapb.Peer) bool { return q.GetId() == p.Id }
			behind := slices.ContainsFunc(r.Down, same) || slices.ContainsFunc(r.Pending, same)
			if p.Role == metapb.PeerRole_Learner || same(r.Leader) || behind {
				continue
			}
			if chosen == r.Leader || c.busy[p.StoreId] < c.busy[chosen.StoreId] {
				chosen = p
			}
		}
	}
	c.busy[chosen.StoreId]++
	return chosen
}

func (c *Cluster) release(store uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy[store]--
}

// temporary reports whether another attempt may succeed, perhaps at another replica.
func temporary(err error) bool {
	var corrupt *snapfile.CorruptError // damaged during the transfer: the content of the files was verified
	if stderrors.Is(err, client.ErrNoRoute) || stderrors.As(err, &corrupt) {
		return true
	}
	switch statusOf(err).Code() {
	case codes.Unavailable, codes.ResourceExhausted, codes.DeadlineExceeded, codes.Canceled, codes.Internal:
		return true
	}
	return false
}

// statusOf returns the status in an error's chain.
func statusOf(err error) *status.Status {
	var s interface{ GRPCStatus() *status.Status }
	if stderrors.As(err, &s) {
		return s.GRPCStatus()
	}
	return status.New(codes.Unknown, fmt.Sprint(err))
}

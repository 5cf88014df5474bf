package tester

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/settle"
)

const tenant = "tenant"

// prepare gives the cluster its keyspaces and regions, and begins to record its commits.
func (r *run) prepare() bool {
	step := func(what string, do func() error) bool { return r.await("hang", "the run cannot "+what, do) }
	return step("connect", func() (err error) {
		r.admin, err = r.access.connect()
		return err
	}) && step("settle", r.settled) && step("create its keyspaces", r.createKeyspaces) &&
		step("write", r.firstWrite) && step("open client-go", func() (err error) {
		r.txn, err = rawclient.Txn(r.ctx, r.admin, r.access.Keyspace)
		return err
	}) && step("split", func() error {
		var err error
		for some := range slices.Chunk(distinct(r.plan.Splits), 100) {
			err = cmp.Or(r.split(r.ctx, some...), err)
		}
		return err
	}) && step("reach its gateway", r.reachGateway) && step("record commits", r.startFeed) &&
		step("start its consumer", r.startConsumer) && step("start the neighbours", r.startNeighbours)
}

func (r *run) disconnect() {
	r.helpers.Wait()
	if r.txn != nil {
		_ = r.txn.Close()
	}
	if r.admin != nil {
		r.admin.Security().HTTPClient().CloseIdleConnections()
		r.admin.Close()
	}
}

// fetch returns a page of a server.
func (r *run) fetch(url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(r.ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	res, err := r.admin.Security().HTTPClient().Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s has status %d", url, res.StatusCode)
	}
	return io.ReadAll(res.Body)
}

func (r *run) fetchJSON(url string, into any) error {
	page, err := r.fetch(url)
	if err != nil {
		return err
	}
	return json.Unmarshal(page, into)
}

func (r *run) settled() error {
	scheduler := settle.Scheduler(func(path string, into any) bool {
		return r.fetchJSON(r.admin.Security().URL(r.access.PD)+path, into) == nil
	})
	if problem := scheduler.Problem(r.plan.Cluster.Stores); problem != "" {
		return errors.New(problem)
	}
	return nil
}

func (r *run) createKeyspaces() error {
	if !r.plan.Cluster.Neighbours {
		return nil
	}
	for _, name := range []string{"before", tenant, "after"} {
		k, err := r.admin.API().Keyspace(r.ctx, name)
		if err != nil {
			k, err = r.admin.API().CreateKeyspace(r.ctx, name)
		}
		if err != nil {
			return err
		}
		if name == tenant && r.plan.Cluster.Keyspace {
			r.access.Keyspace, r.keyspace = tenant, keyspace.Prefix(keyspace.Txn, k.ID)
		}
	}
	return nil
}

func (r *run) open(keyspace string) (*shoal.DB, error) {
	return shoal.Open(r.ctx, []string{r.access.PD}, shoal.Options{Keyspace: keyspace, TLS: r.access.TLS})
}

// firstWrite decides that the cluster holds transactions, and leaves no key.
func (r *run) firstWrite() error {
	db, err := r.open(r.access.Keyspace)
	if err != nil {
		return err
	}
	defer db.Close()
	return db.Delete(r.ctx, []byte("first"))
}

// reachGateway waits until the gateway knows the keyspace.
func (r *run) reachGateway() error {
	d, err := openHTTP(r.access)
	if err != nil {
		return err
	}
	defer d.close()
	_, err = d.get(r.ctx, "first")
	return err
}

// startNeighbours writes the plan's keys wherever the programs must not see them.
func (r *run) startNeighbours() error {
	if !r.plan.Cluster.Neighbours {
		return nil
	}
	if err := r.startReverter(); err != nil {
		return err
	}
	all := r.plan.keys()
	for _, name := range []string{"before", "after", either(r.plan.Cluster.Keyspace, "", tenant)} {
		db, err := r.open(name)
		if err != nil {
			return err
		}
		r.helpers.Go(func() {
			defer db.Close()
			for i := 0; r.ctx.Err() == nil && !r.feed.isComplete(); i++ {
				_ = db.Put(r.ctx, []byte(all[i%len(all)]), []byte("of a neighbour"))
				wait.Sleep(r.ctx, 100*time.Millisecond)
			}
		})
	}
	return r.startRawNeighbour(all)
}

// isLimited reports whether the programs' keyspace gets a rate or a quota.
func (p *Plan) isLimited() bool { return p.has(limits...) || p.Cluster.Requests != 0 }

// keys returns the valid keys that the steps name one by one.
func (p *Plan) keys() []Key {
	all := []Key{"k0"}
	p.eachCall(func(c *Call) {
		all = append(all, c.Key)
		for _, s := range c.Steps {
			if s.Count == 0 {
				all = append(all, s.Keys...)
			}
		}
	})
	wrong := func(k Key) bool { return k == "" || k.isReserved() || k.isOfKeyspaces() || len(k) > p.Cluster.maxKey() }
	return slices.DeleteFunc(distinct(all), wrong)
}

func (r *run) playEvents() {
	for _, e := range r.plan.Events {
		wait.Sleep(r.ctx, e.After.Duration())
		undo := func() {}
		switch {
		case r.ctx.Err() != nil:
			return
		case slices.Contains(outages, e.What):
			undo = r.cluster.Disturb(e)
		case slices.Contains(limits, e.What):
			r.limit(e.What, e.Amount)
			undo = func() { r.limit(e.What, 0) }
		default: // the scheduler may refuse, for example because the region has another operator
			ctx, cancel := context.WithTimeout(r.ctx, 2*time.Second)
			_ = r.change(ctx, e)
			cancel()
		}
		wait.Sleep(r.ctx, e.For.Duration())
		if r.ctx.Err() == nil {
			undo()
		}
		r.progress.Add(1)
	}
}

func (r *run) limit(what string, amount uint64) {
	if r.access.Keyspace == "" {
		return
	}
	change := map[string]api.LimitKeyspace{
		"requests": {Requests: &amount}, "read-rate": {ReadBandwidth: &amount},
		"write-rate": {WriteBandwidth: &amount}, "quota": {Space: &amount},
	}[what]
	r.await("hang", "a limit cannot be set", func() error {
		_, err := r.admin.API().LimitKeyspace(r.ctx, tenant, change)
		return err
	})
}

func (r *run) split(ctx context.Context, at ...Key) error {
	boundaries := make([][]byte, len(at))
	for i, key := range at {
		boundaries[i] = []byte(key)
	}
	_, err := r.txn.SplitRegions(ctx, boundaries, false, nil)
	return err
}

func (r *run) change(ctx context.Context, e Event) error {
	switch e.What {
	case "split":
		return r.split(ctx, e.Key)
	case "gc":
		return r.collect(ctx)
	}
	pd := r.admin.API()
	region, err := pd.RegionOf(ctx, keys.EncodeBytes(nil, append(slices.Clone(r.keyspace), e.Key...)))
	if err != nil {
		return err
	}
	order := api.OperatorRequest{Name: "transfer-leader", Region: region.ID}
	order.To = region.Peers[e.Target%len(region.Peers)].StoreID
	if e.What == "merge" {
		siblings, err := pd.Siblings(ctx, region.ID)
		if err != nil || len(siblings) == 0 {
			return err
		}
		order = api.OperatorRequest{Name: "merge-region", Source: region.ID, Target: siblings[e.Target%len(siblings)].ID}
	}
	_, err = pd.AddOperator(ctx, order)
	return err
}

// collect runs gc with the shortest life-time that spares the run's own change feed.
func (r *run) collect(ctx context.Context) error {
	scheduler, err := r.admin.Scheduler(ctx)
	if err != nil {
		return err
	}
	if _, err := scheduler.SetBarrier(ctx, "tester", r.feed.resolved.Load(), time.Hour); err != nil {
		return err
	}
	_, err = r.admin.API().Collect(ctx, 0)
	return err
}

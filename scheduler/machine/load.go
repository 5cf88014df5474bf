package machine

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/oracle"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

// If the durable data may be old (Config.Forced, Recovered), a term skips this many ids and this much time:
// more ids than a cluster uses in years, and more time than the clocks of a group differ by.
const (
	forcedIDs   = 1_000_000_000
	forcedAhead = time.Minute
)

// Loader builds a term from durable data.
type Loader struct {
	cfg        Config
	picture    *cluster.Cluster
	safe       safePoints
	settings   settings
	timestamps int64
	ids        uint64
	finished   uint32
	data       registration.Data
	emptying   dataChange
	reserving  dataChange
	spaces     keyspaces
	access     access.Table
	tokens     []api.Token
	collector  collectorRecords
	lifeTime   time.Duration
	backups    backups
	origin     api.Origin
	fence      api.Fence
	leases     leaseMarks
	consumers  consumers
	aged       agedTimestamp
	now        time.Time
	// Outdated has regions that other regions have replaced (regions are saved later than their heartbeats), and
	// settings that are no longer valid.
	Outdated []error
}

// NewLoader begins loading; now is from the monotonic clock.
func NewLoader(cfg Config, now time.Time) *Loader {
	if cfg.Schedule.MaxReplicas == 0 {
		cfg.Schedule = schedule.DefaultConfig()
	}
	if cfg.Replicas > 0 {
		cfg.Schedule.MaxReplicas = cfg.Replicas
	}
	return &Loader{
		cfg: cfg, picture: cluster.New(), safe: newSafePoints(), settings: newSettings(cfg.Schedule),
		data: registration.RawData,
		now:  now, spaces: newKeyspaces(), backups: make(backups),
		consumers: consumers{byKey: make(map[string]consumer)},
	}
}

// Prefixes returns the prefixes of the keys that a term needs. Pass all of these keys to Take, in key order,
// as they are after the leadership is won: later, only the term itself writes them.
func (l *Loader) Prefixes() []string {
	return []string{agingKey, idKey, backupPrefix, "gc/", clusterKey, schedulePrefix, inheritedKey, timestampKey}
}

// Take processes one durable key.
func (l *Loader) Take(key string, value []byte) (err error) {
	switch {
	case key == idKey:
		l.ids, err = decodeBound("ids", value)
	case key == timestampKey:
		var bound uint64
		bound, err = decodeBound("timestamps", value)
		l.timestamps = int64(bound)
	case key == clusterKey:
		c := new(metapb.Cluster)
		err = c.Unmarshal(value)
		l.picture.SetCluster(c)
	case key == finishedKey:
		err = l.takeFinished(value)
	case key == emptyingKey:
		err = l.emptying.load(value)
	case key == reservingKey:
		err = l.reserving.load(value)
	case key == dataKey:
		l.data = registration.Data(value)
	case key == originKey:
		err = json.Unmarshal(value, &l.origin)
	case key == fenceKey:
		err = json.Unmarshal(value, &l.fence)
	case key == agingKey:
		err = json.Unmarshal(value, &l.aged)
	case key == tokensKey:
		err = json.Unmarshal(value, &l.tokens)
	case key == leasesKey:
		err = json.Unmarshal(value, &l.leases)
	case key == heldKey, strings.HasPrefix(key, consumerPrefix):
		err = l.consumers.load(key, value)
	case key == AccessKey:
		err = json.Unmarshal(value, &l.access)
	case key == skippedKey:
		err = json.Unmarshal(value, &l.spaces.skipped)
	case key == deletedKey:
		err = l.spaces.loadDeleted(value)
	case strings.HasPrefix(key, backupPrefix):
		err = l.backups.load(value)
	case strings.HasPrefix(key, keyspacePrefix):
		err = l.spaces.load(value)
	case strings.HasPrefix(key, storePrefix):
		err = l.takeStore(value)
	case strings.HasPrefix(key, selfPrefix):
		err = l.takeSelf(key, value)
	case strings.HasPrefix(key, regionPrefix):
		m := new(metapb.Region)
		if err = m.Unmarshal(value); err == nil {
			l.takeRegion(m)
		}
	case strings.HasPrefix(key, schedulePrefix), key == inheritedKey:
		err = l.settings.load(key, value)
	case key == collectorKey, key == clientCollectsKey, key == BootstrapTimeKey:
		err = l.collector.load(key, value)
	case key == lifeTimeKey:
		err = json.Unmarshal(value, &l.lifeTime)
	case key == txnPointKey, strings.HasPrefix(key, gcKey):
		err = l.safe.load(key, value)
	}
	return errors.Annotatef(err, "decode %s", key)
}

func (l *Loader) takeRegion(m *metapb.Region) {
	r := &cluster.Region{Meta: m}
	change, err := l.picture.CheckRegion(r)
	if err != nil {
		l.Outdated = append(l.Outdated, err)
		return
	}
	l.picture.PutRegion(r, change)
}

// Term returns the loaded term. It begins with a Save that raises the bounds of ids and timestamps above all
// values that earlier leaders may have allocated. The term must not serve requests before this Save is Done.
func (l *Loader) Term(at Now) (*Term, *Save) {
	all := &Save{Ops: l.raiseLevel()}
	if l.cfg.Forced {
		if l.data == registration.KeyspaceData {
			all.Ops = append(all.Ops, l.spaces.skipIDs())
		}
		wall := at.Wall.UnixMilli()
		// The saved bound was up to a window ahead of the timestamps.
		from := max(l.timestamps-l.cfg.TimestampWindow.Milliseconds(), wall)
		l.timestamps = max(l.timestamps, wall) + forcedAhead.Milliseconds()
		if l.leases.Lost = l.data.HasTransactions(); l.leases.Lost {
			l.leases.skip(from, l.timestamps)
			all.Ops = append(all.Ops, l.leases.op())
		}
		l.ids += forcedIDs
		all.Ops = append(all.Ops, l.doubtProgress()...)
	}
	inherited, unfit := l.settings.inherit(&l.cfg.Schedule)
	if all.Ops = append(all.Ops, inherited...); unfit != nil {
		l.Outdated = append(l.Outdated, unfit)
	}
	ts := &Timestamps{oracle.NewTimestamps(l.timestamps, at.Wall.UnixMilli(), l.cfg.TimestampWindow), at.Now}
	t := &Term{
		Timestamps: ts, Cluster: l.picture, clusterID: l.cfg.ClusterID,
		ids: oracle.NewIDs(l.ids, idWindow), safe: l.safe, behind: newBehind(), resolved: make(map[uint64]uint64),
		settings: l.settings, finished: l.finished, data: l.data, drains: make(drains), now: at,
		gcConfig: l.cfg.GC, backups: l.backups, spaces: l.spaces, access: l.access,
		emptying:  dataChange{number: l.emptying.number, since: at.Now},
		reserving: dataChange{number: l.reserving.number, since: at.Now},
	}
	t.tokens, t.origin, t.fence = l.tokens, l.origin, fence{Fence: l.fence, heard: at.Now}
	t.leases = newLeases(l.leases, ts.Latest(at))
	t.consumers = l.consumers
	t.safe.calendar = calendar{at.Wall, at.Now}
	t.collector = l.collector.client(t.safe.txn)
	t.lifeTime = l.lifeTime
	t.gcRun.due = at.Now.Add(max(min(firstRunAfter, t.LifeTime()), l.collector.pause(at)))
	if l.collector.pause(at) <= 0 {
		t.jumps.aging = aging{l.aged, t.gcRun.due.Sub(at.Now), at.Now, at.Now}
	}
	if err := t.begin(&l.cfg, at.Now); err != nil {
		l.Outdated = append(l.Outdated, err)
	}
	if err := checkRuleBoundaries(l.data, l.settings.ruleList()); err != nil { // an old release may have saved them
		l.Outdated = append(l.Outdated, err)
	}
	t.beginEvents(l.cfg.Name)
	times, _ := ts.Renew(at)
	ids, _ := t.RenewIDs(at)
	for _, save := range []*Save{times, ids} {
		if save != nil {
			all.Ops = append(all.Ops, save.Ops...)
		}
	}
	all.take = func(now time.Time) {
		for _, save := range []*Save{times, ids} {
			if save != nil {
				save.Done(now)
			}
		}
	}
	return t, all
}

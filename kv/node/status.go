package node

import (
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/kv/server/closedts"
	"github.com/shoal-kv/shoal/kv/server/status"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// statusServer is a store's HTTP server. It listens before the store registers, because the registration
// contains its address.
type statusServer struct {
	listener net.Listener
	http     *http.Server
	security rpc.Security
	done     chan struct{}
}

func (n *Node) listenStatus() (*statusServer, error) {
	l, err := rpc.Listen(n.cfg.Server.StatusAddr)
	if err != nil {
		return nil, err
	}
	return &statusServer{listener: l, security: n.identity.security.Limited(rpc.SideLimits())}, nil
}

// handle registers the status server's routes.
func (s *statusServer) handle(n *Node, reg *prometheus.Registry) {
	access := n.access()
	s.http = status.NewServer(status.Options{
		Config: func() any {
			cfg := *n.config()
			if n.logLevel != nil {
				cfg.Log.Level = n.logLevel.Name()
			}
			if cfg.Storage.APIVersion = 1; n.holding() == registration.KeyspaceData { // clients look which version is served
				cfg.Storage.APIVersion = 2
			}
			cfg.Security.Encryption = cfg.Security.Encryption.Shown()
			tree, err := config.Tree(&cfg)
			if err != nil {
				return err.Error()
			}
			return tree
		},
		Change: n.changeConfig, Metrics: reg, Region: n.regionStatus, Compare: n.compare, Rebuild: n.rebuild, Merge: n.merge,
		Compact:     n.engines.compact,
		Differences: n.store.Differences,
		Usage:       n.server.Usage,
		Ready:       func() bool { return true },
		Record:      n.clusterRecord,
		Recovery:    recoverer{n}, LogLevel: n.logLevel, Recent: n.recentLog, Profiling: n.cfg.Server.EnablePprof,
		Hosts: append([]string{n.cfg.Server.StatusAddr, n.cfg.Server.AdvertiseStatusAddr}, n.cfg.Security.AllowedHosts...),
		Trail: access.Trail, Guard: access.GuardHTTP, Logger: n.logger,
	})
}

func (s *statusServer) serve() {
	s.done = make(chan struct{})
	go func() {
		defer close(s.done)
		_ = s.http.Serve(s.security.HTTP(s.listener)) // ends with close
	}()
}

func (s *statusServer) close() {
	if s.done != nil {
		_ = s.http.Close()
		<-s.done
	}
	_ = s.listener.Close()
}

// regionStatus is the response of /region/{id}.
type regionStatus struct {
	ID          uint64            `json:"id"`
	Region      any               `json:"region"`
	PeerID      uint64            `json:"peer_id"`
	Leader      any               `json:"leader"`
	Term        uint64            `json:"term"`
	IsLeader    bool              `json:"is_leader"`
	Initialized bool              `json:"initialized"`
	LeaseMS     int64             `json:"lease_remaining_ms"`
	Log         machine.LogStatus `json:"log"`
	// Closed is nil if the region has no closed timestamp.
	Closed *closedts.Status `json:"closed,omitempty"`
	// Peer is the report of the region's worker; nil if it did not answer in time.
	Peer *machine.PeerReport `json:"peer,omitempty"`
}

// regionStatus returns the status server's response for a region.
func (n *Node) regionStatus(id uint64) (any, bool) {
	v := n.store.View(id)
	if v == nil || v.Gone {
		return nil, false
	}
	return &regionStatus{
		ID: id, Region: v.Region, PeerID: v.PeerID, Leader: v.Leader, Term: v.Term, IsLeader: v.IsLeader,
		Initialized: v.Initialized,
		LeaseMS:     time.Duration(v.LeaseLeft(raftstore.Boottime())).Milliseconds(), Log: v.Log, Peer: n.inspect(id),
		Closed: n.server.Closed().Status(id),
	}, true
}

// collector exports counters of other packages as metrics with TiKV's names.
type collector struct {
	n *Node
}

var (
	engineSize  = prometheus.NewDesc("tikv_engine_size_bytes", "Bytes that an engine holds.", []string{"db", "type"}, nil)
	engineCache = prometheus.NewDesc("tikv_engine_block_cache_size_bytes", "Bytes in an engine's block cache.",
		[]string{"db"}, nil)
	newestSize = prometheus.NewDesc("shoal_engine_newest_cache_size_bytes",
		"Bytes in the cache of newest changes, which serves scans of keys with many versions.", nil, nil)
	newestScans = prometheus.NewDesc("shoal_engine_newest_cache_scans_total",
		"Scans that have found all their rows in the cache of newest changes (hit), and the others (miss).",
		[]string{"type"}, nil)
	fileReads = prometheus.NewDesc("shoal_engine_file_read_seconds",
		"Reads of the data engine that have missed its cache, and went to the kernel's cache or to the disk.", nil, nil)
	engineSyncs = prometheus.NewDesc("tikv_engine_wal_file_synced", "Syncs of an engine's log.", []string{"db"}, nil)
	engineStall = prometheus.NewDesc("tikv_engine_write_stall",
		"Number of times that an engine stopped writes until flushes and compactions had caught up.",
		[]string{"db", "type"}, nil)
	engineFlow = prometheus.NewDesc("tikv_engine_flow_bytes", "Bytes written to an engine's log, and by its flushes.",
		[]string{"db", "type"}, nil)
	engineRewrites = prometheus.NewDesc("tikv_engine_compaction_flow_bytes",
		"Bytes that an engine's compactions have written.", []string{"db", "type"}, nil)
	engineOperations = prometheus.NewDesc("shoal_engine_operations_total",
		"Searches for a key in an engine, and keys that were put or deleted there, by type.",
		[]string{"db", "type"}, nil)
	engineEvent = prometheus.NewDesc("tikv_engine_event_total",
		"Flushes and compactions of an engine, and its shortages of file descriptors, by type.",
		[]string{"db", "type"}, nil)
	level0 = prometheus.NewDesc("tikv_scheduler_l0_avg",
		"Tables at level 0 of the data engine, which are not merged yet.",
		[]string{"cf"}, nil)
	regionCount = prometheus.NewDesc("tikv_raftstore_region_count",
		"Peers of this store: all of them (region), the leaders (leader), and those that hibernate (asleep).",
		[]string{"type"}, nil)
	storeSize = prometheus.NewDesc("tikv_store_size_bytes",
		"Capacity, available space and used space of the store, in bytes.", []string{"type"}, nil)
	storeUsage = prometheus.NewDesc("shoal_store_disk_usage",
		"Disk usage of the store: 0 enough space, 1 almost full (writes that add data are refused), 2 full.", nil, nil)
	channelFull = prometheus.NewDesc("tikv_channel_full_total", "Messages dropped because a queue was full.",
		[]string{"type"}, nil)
	unknownKind = prometheus.NewDesc("shoal_raftstore_unknown_messages_total",
		"Messages of other stores that were dropped, because only a newer build knows their kind.", nil, nil)
	noLeader = prometheus.NewDesc("tikv_raftstore_leader_missing",
		"Regions of this store that know of no leader.", nil, nil)
	pending = prometheus.NewDesc("tikv_worker_pending_task_total", "Tasks that wait for a worker.", []string{"name"},
		nil)
	cores = prometheus.NewDesc("tikv_server_cpu_cores_quota", "Cores that this process may use, or its quota if lower.", nil,
		nil)
	memoryQuota = prometheus.NewDesc("tikv_server_memory_quota_bytes",
		"Memory limit of the process. Near it, the garbage collector runs more often.",
		nil, nil)
	memoryUsed = prometheus.NewDesc("tikv_server_memory_used_bytes",
		"Memory in use after the last garbage collection. Near the quota, requests are refused.", nil, nil)
	stuck = prometheus.NewDesc("shoal_server_stuck_seconds",
		"How long the store's own probe has hung on the path of requests; 0 unless the store is stuck.", nil, nil)
	tooBusy = prometheus.NewDesc("tikv_scheduler_too_busy_total", "Requests refused because too much was waiting.",
		nil, nil)
)

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		engineSize, engineCache, engineSyncs, engineStall, engineFlow, engineEvent, level0, regionCount, storeSize,
		storeUsage, channelFull, unknownKind, noLeader, pending, cores, memoryQuota, memoryUsed, tooBusy,
		stuck, newestSize, newestScans, encryptionOn, encryptionBytes, workerBusy, fileReads, engineRewrites,
		engineOperations,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	count := func(d *prometheus.Desc, v uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}
	if log, ok := c.n.engines.raftLog.(*segmentlog.Log); ok {
		m := log.Metrics()
		gauge(engineSize, m.DiskBytes, logDir, "segments")
		gauge(engineSyncs, m.Syncs, logDir)
		count(engineFlow, m.WrittenBytes, logDir, "wal_file_bytes")
		count(engineEvent, m.Shortages, logDir, "shortage")
	}
	for _, db := range c.n.engines.pebbles {
		name, m := db.name, db.Metrics()
		gauge(engineSize, m.TableBytes, name, "tables")
		gauge(engineSize, m.MemTableBytes, name, "memtables")
		gauge(engineCache, m.CacheBytes, name)
		gauge(engineSyncs, m.LogSyncs, name)
		gauge(engineStall, m.WriteStalls, name, "write_stall_count")
		count(engineFlow, m.LogBytes, name, "wal_file_bytes")
		count(engineFlow, m.FlushedBytes, name, "flush_write_bytes")
		count(engineRewrites, m.CompactedBytes, name, "bytes_written")
		count(engineOperations, m.Searches, name, "search")
		count(engineOperations, m.Writes, name, "write")
		count(engineEvent, m.Flushes, name, "flush")
		count(engineEvent, m.Compactions, name, "compaction")
		count(engineEvent, m.Shortages, name, "shortage")
		if name == stateDir {
			gauge(level0, m.Level0Tables, "all")
			ch <- prometheus.MustNewConstSummary(fileReads, m.FileReads, m.FileReadTime.Seconds(), nil)
			gauge(newestSize, m.NewestBytes)
			count(newestScans, m.NewestHits, "hit")
			count(newestScans, m.NewestMisses, "miss")
		}
	}
	usable, _ := usableCores(os.DirFS("/"), c.n.cores)
	ch <- prometheus.MustNewConstMetric(cores, prometheus.GaugeValue, usable)
	gauge(memoryQuota, uint64(debug.SetMemoryLimit(-1)))
	used, _ := readMemory()
	gauge(memoryUsed, used)
	for name, n := range c.n.store.Pending() {
		gauge(pending, uint64(n), name)
	}
	c.n.busyTimes().collect(ch)
	c.collectRegions(gauge)
	c.n.engines.collectEncryption(gauge)
	var stats pdpb.StoreStats
	c.n.space.addStats(&stats)
	gauge(storeSize, stats.Capacity, "capacity")
	gauge(storeSize, stats.Available, "available")
	gauge(storeSize, stats.UsedSize, "used")
	gauge(storeUsage, uint64(c.n.space.usage.Load()))
	dropped, reads := c.n.store.Dropped()
	count(channelFull, dropped, "raft")
	count(unknownKind, c.n.store.Unknown())
	count(tooBusy, reads+c.n.server.Busy())
	gauge(stuck, uint64(c.n.prober.stuckFor().Seconds()))
}

// collectRegions counts the regions of the store.
func (c collector) collectRegions(gauge func(d *prometheus.Desc, v uint64, labels ...string)) {
	var regions, leaders, asleep, orphans uint64
	c.n.store.Views(func(_ uint64, v *machine.RegionView) bool {
		regions++
		if v.IsLeader {
			leaders++
		}
		if v.Asleep {
			asleep++
		}
		if v.Leader == nil {
			orphans++
		}
		return true
	})
	gauge(regionCount, regions, "region")
	gauge(regionCount, leaders, "leader")
	gauge(regionCount, asleep, "asleep")
	gauge(noLeader, orphans)
}

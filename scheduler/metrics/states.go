package metrics

import (
	"fmt"
	"math"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/meta"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// Scheduler is the member whose state is measured.
type Scheduler interface {
	// Leader returns nil unless this member leads.
	Leader() Leader
	// Group returns nil until the member has started.
	Group() Group
}

// Leader is the state of the leader.
type Leader interface {
	view.Leader
	// Act calls f with exclusive access to the state.
	Act(f func(*machine.Term, machine.Now) error) error
	// TimestampsAhead returns by how much timestamps are ahead of the wall clock.
	TimestampsAhead() time.Duration
}

// Group is the scheduler group.
type Group interface {
	ClusterID() uint64
	// Raft returns the state of this member's etcd.
	Raft() (term, committed, applied uint64)
	Space() meta.Space
}

// states are the metrics that describe the leader's state. They are computed when they are collected. A
// member that does not lead reports only metrics about itself.
type states struct {
	scheduler Scheduler
	gauges    map[string]*prometheus.Desc
}

// leader is the state from which the metrics are computed.
type leader struct {
	Leader
	view.View
}

// stateGauges are the names and help texts of these metrics; the calls of show determine the labels.
var stateGauges = []struct {
	name, help string
	labels     []string
}{
	{"pd_service_maxprocs", "Processors that this process may use at once.", nil},
	{
		"pd_service_memory_quota_bytes", "Memory limit of the process. Near it, the garbage collector runs more often.",
		nil,
	},
	{"pd_server_etcd_state", "State of this member's etcd, by type.", []string{"type"}},
	{
		"shoal_gc_client_silence_seconds",
		"Time since the latest call of the client that deletes old versions; 0 if the scheduler does this.", nil,
	},
	{
		"shoal_log_backup_lag_seconds",
		"Age of the changes that `shoal ctl backup --log` has kept, also after the command has ended; 0 without one.", nil,
	},
	{"shoal_fenced", "1 while the cluster rejects writes because it is a standby or fenced, else 0.", nil},
	{"shoal_standby_lag_seconds", "Age of the source's state that a standby has; 0 for other clusters.", nil},
	{"shoal_standby_applied_timestamp_seconds", "Time of the source's state that a standby has.", nil},
	{"shoal_standby_stalled", "1 while a standby has no follower, or its follower reports an error, else 0.", nil},
	{"shoal_keyspace_size_bytes", "Estimated size of one replica of a keyspace, with old versions.", []string{"keyspace"}},
	{"shoal_keyspace_keys", "Estimated number of a keyspace's keys, with old versions.", []string{"keyspace"}},
	{"shoal_keyspace_regions", "Number of a keyspace's regions.", []string{"keyspace"}},
	{"shoal_keyspace_quota_bytes", "Limit of a keyspace's size, if it has one.", []string{"keyspace"}},
	{"shoal_keyspace_full", "1 while a keyspace with a quota refuses writes that add data, else 0.", []string{"keyspace"}},
	{
		"shoal_backup_last_success_timestamp_seconds",
		"Time that the last good backup to a destination shows, in seconds since 1970; 0 without one.",
		[]string{"destination"},
	},
	{
		"shoal_log_backup_checkpoint_timestamp_seconds",
		"Time up to which the log of a backup has all changes, in seconds since 1970.",
		[]string{"destination"},
	},
	{"shoal_leases", "Leases of clients in all keyspaces, without the keys that have a TTL of their own.", nil},
	{"shoal_leases_overdue_seconds", "How far the expiry of leases and of transactions' keys is behind.", nil},
	{"shoal_consumer_lag_seconds", "Age of a consumer's acknowledged position.", []string{"keyspace", "consumer"}},
	{"shoal_consumer_hold_seconds", "The lag at which a consumer's hold ends.", []string{"keyspace", "consumer"}},
	{"shoal_backups_overdue", "Schedules without a good backup for one and a half intervals.", nil},
	{"shoal_log_backups_with_gap", "Logs of backups that lack a bulk load, the deletion of a range or a recovery.", nil},
	{"pd_cluster_id", "The cluster's ID, rounded to a floating-point number.", nil},
	{"pd_cluster_metadata", "The cluster's ID as a label. The value is always 0.", []string{"type"}},
	{"pd_cluster_status", "State of the cluster: numbers of stores and regions, and space, by type.", []string{"type"}},
	{
		"pd_cluster_health",
		"Findings about the health of the cluster, by level; unavailable means that requests fail.",
		[]string{"level"},
	},
	{"pd_cluster_placement_status", "Number of stores by location label and value.", []string{"type", "name"}},
	{
		"pd_cluster_store_limit", "Limit of peers that may be added to a store and removed from it in a minute.",
		[]string{"store", "type"},
	},
	{"pd_cluster_tso", "The physical part of timestamps, in milliseconds.", []string{"type"}},
	{
		"pd_cluster_tso_gap_millionseconds", "By how much timestamps are ahead of the wall clock, in milliseconds.",
		[]string{"dc"},
	},
	{
		"pd_config_status", "Numbers in the scheduling configuration; 1 and 0 stand for true and false.",
		[]string{"type"},
	},
	{"pd_lease_local_ttl_remaining_seconds", "Remaining time of the leader's lease.", nil},
	{"pd_rule_manager_status", "Number of placement rules and of their groups.", []string{"type"}},
	{"pd_regions_status", "Regions that need attention, by type.", []string{"type"}},
	{
		"pd_regions_label_level", "Regions by the first location label in which all their replicas differ.",
		[]string{"type"},
	},
	{"pd_scheduler_store_status", "State of each store, by type.", []string{"address", "store", "type"}},
	{
		"pd_hotspot_status", "Traffic of each store per second, and its busy regions.",
		[]string{"address", "store", "type"},
	},
	{"pd_hotcache_status", "Number of busy peers on each store.", []string{"name", "store", "type"}},
	{"pd_scheduler_status", "1 for a balancer that is active, 0 for one that is paused.", []string{"kind", "type"}},
	{"pd_scheduler_event_count", "Operators that each balancer has created in this term.", []string{"type", "name"}},
	{
		"pd_scheduler_evicted_slow_store_status",
		"1 for a slow store whose leaders are transferred to others, 0 for all others.",
		[]string{"address", "store"},
	},
	{
		"pd_scheduler_op_influence",
		"Leaders and regions that a store will gain or lose through the present operators.",
		[]string{"store", "type"},
	},
	{"pd_scheduling_allowance_status", "1 if scheduling is stopped, by reason.", []string{"kind"}},
	{"pd_schedule_operator_limit", "Limit of operators at the same time, by kind.", []string{"type"}},
	{"pd_checker_patrol_regions_time", "Duration of the latest check of all regions, in seconds.", nil},
	{
		"pd_scheduler_hot_peers_summary", "Traffic per second of each store's busy peers, or of its busy leaders.",
		[]string{"type", "store"},
	},
	{
		"pd_scheduler_tolerant_resource", "Difference between the scores of two stores that causes no move.",
		[]string{"scheduler", "source"},
	},
	{
		"pd_cluster_progress", "Part of a draining store's data that has left it, from 0 to 1.",
		[]string{"address", "store", "action"},
	},
	{
		"pd_cluster_speed", "Bytes per second that leave a draining store.",
		[]string{"address", "store", "action"},
	},
	{
		"pd_cluster_eta", "Seconds until a store is drained, at the rate of the last minutes.",
		[]string{"address", "store", "action"},
	},
	{
		"pd_scheduler_hot_region", "Decisions of the hot-region balancer in this term, by decision and store.",
		[]string{"type", "store"},
	},
	{
		"pd_schedule_operator_exceeded_store_limit",
		"Operators that were not created because of a store's limit, in this term.",
		[]string{"desc"},
	},
	{
		"pd_schedule_source_filter",
		"Stores that were rejected as the source of a move in this term, by balancer or checker and reason.",
		[]string{"action", "scope", "type", "source"},
	},
	{
		"pd_schedule_target_filter",
		"Stores that were rejected as the target of a move in this term, by balancer or checker and reason.",
		[]string{"action", "scope", "type", "target"},
	},
}

// stateCounts names the metrics of stateGauges that are counters. They begin at 0 in every term.
var stateCounts = map[string]bool{
	"pd_scheduler_event_count": true, "pd_scheduler_hot_region": true, "pd_schedule_operator_exceeded_store_limit": true,
	"pd_schedule_source_filter": true, "pd_schedule_target_filter": true,
}

func newStates(s Scheduler) *states {
	m := &states{scheduler: s, gauges: make(map[string]*prometheus.Desc)}
	for _, g := range stateGauges {
		m.gauges[g.name] = prometheus.NewDesc(g.name, g.help, g.labels, nil)
	}
	return m
}

// Describe implements prometheus.Collector.
func (m *states) Describe(to chan<- *prometheus.Desc) {
	for _, d := range m.gauges {
		to <- d
	}
}

// show reports one value.
type show func(name string, value float64, labels ...string)

// Collect implements prometheus.Collector.
func (m *states) Collect(to chan<- prometheus.Metric) {
	var show show = func(name string, value float64, labels ...string) {
		kind := prometheus.GaugeValue
		if stateCounts[name] {
			kind = prometheus.CounterValue
		}
		to <- prometheus.MustNewConstMetric(m.gauges[name], kind, value, labels...)
	}
	showProcess(m.scheduler.Group(), show)
	l := m.scheduler.Leader()
	if l == nil {
		return
	}
	t := leader{l, view.View{Leader: l}}
	t.showTerm(show)
	t.showSchedule(show)
	t.showInfluence(show)
	for _, s := range t.storeFigures() {
		s.show(show)
	}
	t.showChoices(show)
	t.showProgress(show)
	t.showRegions(show)
	t.showKeyspaces(show)
}

// showProcess reports the metrics that every member has.
func showProcess(group Group, show show) {
	show("pd_service_maxprocs", float64(runtime.GOMAXPROCS(0)))
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 {
		show("pd_service_memory_quota_bytes", float64(limit))
	} else {
		show("pd_service_memory_quota_bytes", math.Inf(+1))
	}
	if group == nil {
		return
	}
	term, committed, applied := group.Raft()
	show("pd_server_etcd_state", float64(term), "term")
	show("pd_server_etcd_state", float64(committed), "committedIndex")
	show("pd_server_etcd_state", float64(applied), "appliedIndex")
	show("pd_server_etcd_state", truth(group.Space().Full), "noSpace")
	show("pd_cluster_id", float64(group.ClusterID()))
	show("pd_cluster_metadata", 0, fmt.Sprintf("cluster%d", group.ClusterID()))
}

// showTerm reports metrics of the whole cluster.
func (t leader) showTerm(show show) {
	now, ahead := t.Now(), t.TimestampsAhead()
	show("pd_cluster_tso", float64(now.Wall.Add(ahead).UnixMilli()), "tso")
	show("pd_cluster_tso_gap_millionseconds", float64(ahead.Milliseconds()), "global")
	show("shoal_gc_client_silence_seconds", t.CollectorSilence().Seconds())
	t.showBackups(show)
	t.showFence(show)
	t.showLeases(show)
	t.showConsumers(show)
	show("pd_lease_local_ttl_remaining_seconds", max(0, now.LeaseEnd.Sub(now.Now).Seconds()))
	for kind, value := range t.clusterStatus() {
		show("pd_cluster_status", value, kind)
	}
	findings := map[api.Level]int{api.Unavailable: 0, api.Risk: 0, api.Waits: 0}
	for _, f := range t.Health().Findings {
		findings[f.Level]++
	}
	for level, n := range findings {
		show("pd_cluster_health", float64(n), string(level))
	}
	labels := make(map[[2]string]int)
	for _, s := range t.Stores() {
		for _, l := range s.Meta.Labels {
			if s.Meta.State != metapb.StoreState_Tombstone {
				labels[[2]string{l.Key, l.Value}]++
			}
		}
	}
	for l, n := range labels {
		show("pd_cluster_placement_status", float64(n), l[0], l[1])
	}
	rules := t.Rules()
	show("pd_rule_manager_status", float64(len(rules.Rules())), "rule_count")
	show("pd_rule_manager_status", float64(len(rules.Groups())), "group_count")
}

// showSchedule reports metrics of the configuration and the balancers.
func (t leader) showSchedule(show show) {
	cfg := t.Config()
	for name, value := range view.ConfigItems(cfg) {
		switch v := value.(type) {
		case float64:
			show("pd_config_status", v, name)
		case string:
			if v == "true" || v == "false" {
				show("pd_config_status", truth(v == "true"), name)
			}
		}
	}
	show("pd_scheduling_allowance_status", truth(cfg.HaltScheduling), "halt-scheduling")
	for kind, limit := range map[operator.Kind]int{
		operator.Leader: cfg.LeaderScheduleLimit, operator.Region: cfg.RegionScheduleLimit,
		operator.Replica:      cfg.ReplicaScheduleLimit,
		operator.MergeRegions: cfg.MergeScheduleLimit, operator.HotRegion: cfg.HotRegionScheduleLimit,
	} {
		show("pd_schedule_operator_limit", float64(limit), kind.String())
	}
	now := t.Now().Now
	for _, s := range t.Balancers() {
		show("pd_scheduler_status", truth(!s.Paused.After(now)), "allow", s.Name)
		show("pd_scheduler_event_count", float64(s.Made), s.Name, "new-operator")
	}
	show("pd_checker_patrol_regions_time", view.Schedule(t, (*schedule.Coordinator).PatrolTime).Seconds())
}

func truth(v bool) float64 {
	if v {
		return 1
	}
	return 0
}

// showInfluence reports the effects of the operators in flight, for which it needs the term's lock.
func (t leader) showInfluence(show show) {
	influence := make(map[uint64]operator.Influence)
	_ = t.Act(func(m *machine.Term, _ machine.Now) error { // it cannot fail
		all := m.Schedule.Operators().Influences()
		for _, s := range m.Cluster.Stores() {
			if s.Meta.State != metapb.StoreState_Tombstone {
				influence[s.ID()] = all.Of(s.ID())
			}
		}
		return nil
	})
	for id, i := range influence {
		show("pd_scheduler_op_influence", float64(i.Leaders), label(id), "leader")
		show("pd_scheduler_op_influence", float64(i.Regions), label(id), "region")
	}
}

// clusterStatus returns the numbers of stores by state, and the sums of their contents.
func (t leader) clusterStatus() (status map[string]float64) {
	now := t.Now().Now
	t.Read(func(m *machine.Term) { status = clusterStatus(m, now) })
	return status
}

func clusterStatus(m *machine.Term, now time.Time) map[string]float64 {
	status := map[string]float64{
		"store_up_count": 0, "store_disconnected_count": 0, "store_down_count": 0, "store_offline_count": 0,
		"store_tombstone_count": 0, "store_low_space_count": 0, "store_slow_count": 0, "store_unhealth_count": 0,
		"leader_count": 0, "storage_size": 0, "storage_capacity": 0,
		"region_count": float64(m.Cluster.RegionCount()),
	}
	name := map[cluster.State]string{
		cluster.Up: "store_up_count", cluster.Disconnected: "store_disconnected_count", cluster.Down: "store_down_count",
		cluster.Offline: "store_offline_count", cluster.Tombstone: "store_tombstone_count",
	}
	low, slow := m.Schedule.Config().LowSpaceRatio, m.Schedule.SlowStore()
	for _, s := range m.Cluster.Stores() {
		state := s.State(now)
		status[name[state]]++
		if state == cluster.Tombstone {
			continue
		}
		status["store_low_space_count"] += truth(s.Used() > low)
		status["store_slow_count"] += truth(s.ID() == slow)
		status["store_unhealth_count"] += truth(state == cluster.Disconnected && now.Sub(s.Heard) > unhealthyAfter)
		status["leader_count"] += float64(m.Cluster.Tally(s.Meta.Id).Leaders)
		status["storage_size"] += float64(s.Stats.UsedSize)
		status["storage_capacity"] += float64(s.Stats.Capacity)
	}
	return status
}

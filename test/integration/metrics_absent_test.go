//go:build e2e

package integration

// These reasons apply to several names.
const (
	clients     = "counted by clients, which show it themselves"
	alertWords  = "no metric: a word in the text of an alert"
	coprocessor = "there is no coprocessor"
	oldVersions = "leaders delete old versions through the log, not in compactions: see tikv_gcworker_autogc_safe_point, shoal_gc_deleted_total"
	recovery    = "there is only one replication mode, in which all replicas are equal"
	buckets     = "regions are not divided into buckets"
	runners     = "heartbeats are processed one after the other, without runners and their queues"
	elsewhere   = "the name of a store's metric without its prefix: see tikv_pd_heartbeat_message_total"
	ownEtcd     = "the scheduler calls the etcd in its own process; see etcd_disk_… and pd_txn_handle_txns_duration_seconds"
)

// noCounterpart has the names without a counterpart in Shoal, and the reasons.
var noCounterpart = map[string]string{
	"etcd_network_peer_latency": alertWords, "etcd_write_disk_latency": alertWords, "pd_etcd_quota": alertWords,
	"process_ready_duration_secs": alertWords, "process_tick_duration_secs": alertWords,

	"pd_client_request_handle_query_region_batch_size_bucket":   clients,
	"pd_client_request_handle_query_region_batch_size_count":    clients,
	"pd_client_request_handle_query_region_batch_size_sum":      clients,
	"pd_client_request_handle_requests_duration_seconds_bucket": clients,
	"pd_client_request_handle_requests_duration_seconds_count":  clients,
	"pd_client_request_handle_requests_duration_seconds_sum":    clients,
	"pd_client_request_handle_tso_batch_size_bucket":            clients,
	"pd_client_request_handle_tso_batch_size_count":             clients,
	"pd_client_request_handle_tso_batch_size_sum":               clients,

	"pd_core_region_heartbeat_breakdown_handle_duration_seconds_sum": "a heartbeat is one piece: see pd_scheduler_handle_region_heartbeat_duration_seconds",
	"pd_heartbeat_message_total":                                     elsewhere, "pd_pending_heartbeat_total": elsewhere,
	"pd_ratelimit_runner_failed_tasks_total": runners, "pd_ratelimit_runner_pending_tasks": runners,
	"pd_ratelimit_runner_task_max_waiting_duration_seconds": runners,
	"pd_region_label_status":                                "regions have no labels",
	"pd_region_syncer_status":                               "followers receive no regions: a new leader reads them from etcd",
	"pd_replication_dr_recover_progress":                    recovery, "pd_replication_dr_recovered_region": recovery,
	"pd_replication_dr_state":    recovery,
	"pd_replication_dr_state_id": recovery, "pd_replication_dr_tick_total": recovery,
	"pd_server_api_concurrency": "requests are not limited by number",
	"pd_server_bucket_report":   buckets, "pd_server_bucket_report_interval_seconds_bucket": buckets,
	"pd_server_etcd_client": ownEtcd, "pd_server_etcd_endpoint_latency_seconds_bucket": ownEtcd,

	"tikv_coprocessor_pending_request": coprocessor, "tikv_coprocessor_request_error": coprocessor,
	"tikv_coprocessor_request_wait_seconds_bucket": coprocessor,
	"tikv_gc_compaction_filter_perform":            oldVersions, "tikv_gcworker_gc_tasks_vec": oldVersions,
	"tikv_pd_validate_peer_total":   "a peer without a leader asks the other peers, not the scheduler",
	"tikv_thread_cpu_seconds_total": "goroutines share threads: see process_cpu_seconds_total, or /debug/pprof/profile for the functions",
}

// notAlone has the metrics that a scheduler shows only in a group; this test has a single one.
var notAlone = map[string]string{
	"etcd_network_peer_round_trip_time_seconds_bucket": "Round-Trip-Time histogram between peers.",
}

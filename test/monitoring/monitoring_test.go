package monitoring

import (
	"encoding/json"
	"log/slog"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// jobs are the names that prometheus.yml gives to the processes.
type jobs struct{ store, scheduler string }

func readJobs(t *testing.T) (j jobs) {
	text, err := os.ReadFile(filepath.Join(root, "etc/prometheus/prometheus.yml"))
	require.NoError(t, err)
	var config struct {
		Rules []string `yaml:"rule_files"`
		Jobs  []struct {
			Name    string `yaml:"job_name"`
			Targets []struct {
				Targets []string `yaml:"targets"`
			} `yaml:"static_configs"`
		} `yaml:"scrape_configs"`
	}
	require.NoError(t, yaml.Unmarshal(text, &config))
	require.Equal(t, []string{"alerts.yml"}, config.Rules)
	for _, job := range config.Jobs {
		switch _, port, _ := strings.Cut(job.Targets[0].Targets[0], ":"); port {
		case "20180":
			j.store = job.Name
		case "2379":
			j.scheduler = job.Name
		}
	}
	return j
}

// TestMonitoring evaluates the board and the alerts with the metrics of a cluster that has performed a few
// requests.
func TestMonitoring(t *testing.T) {
	c, jobs := startCluster(t), readJobs(t)
	c.run(t, "ctl", "keyspace", "create", "shop")
	c.run(t, "ctl", "keyspace", "limit", "shop", "--space", "1GiB")
	c.run(t, "ctl", "kv", "put", "hello", "world", "--txn")
	c.run(t, "ctl", "gc", "run", "--keep", "1h")
	res, err := http.Post("http://"+c.gateway+"/v1/keyspaces/shop/txn/consumers/mailer", "", nil)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, http.StatusOK, res.StatusCode)
	work := []string{"bench", "txn", "--clients", "2", "--keys", "50", "--warmup", "0s", "--duration", "1s"}
	c.run(t, work...)
	first := c.scrape(t, jobs)
	c.run(t, work...)
	h := history{first: first}
	require.Eventually(t, func() bool {
		h.last, h.now = c.scrape(t, jobs), time.Now()
		synced := grafana("rate(etcd_disk_wal_fsync_duration_seconds_count[$__rate_interval]) > 0")
		return len(h.query(t, "tikv_gcworker_autogc_safe_point > 0")) > 0 && len(h.evaluate(t, synced)) > 0
	}, time.Minute, time.Second, "the stores hear of the safe point, and the scheduler saves something")
	t.Run("board", func(t *testing.T) { testBoard(t, h) })
	t.Run("alerts", func(t *testing.T) { testAlerts(t, h) })
}

// board has the parts of Grafana's format that this test needs.
type board struct {
	Schema     int `json:"schemaVersion"`
	Templating struct {
		List []struct {
			Name, Type, Query string
		} `json:"list"`
	} `json:"templating"`
	Panels []struct {
		ID      int                      `json:"id"`
		Type    string                   `json:"type"`
		Title   string                   `json:"title"`
		Grid    struct{ X, Y, W, H int } `json:"gridPos"`
		Source  source                   `json:"datasource"`
		Targets []struct {
			Source source `json:"datasource"`
			Expr   string `json:"expr"`
		} `json:"targets"`
	} `json:"panels"`
}

type source struct{ Type, UID string }

// testBoard checks that each panel has data, and does not overlap another one.
func testBoard(t *testing.T, h history) {
	text, err := os.ReadFile(filepath.Join(root, "etc/grafana/shoal.json"))
	require.NoError(t, err)
	var b board
	require.NoError(t, json.Unmarshal(text, &b))
	require.Equal(t, 39, b.Schema, "Grafana 11 reads it, and later ones convert it")
	require.Equal(t, "datasource", b.Templating.List[0].Type)
	ids, taken, expressions := map[int]bool{}, map[[2]int]string{}, 0
	for _, p := range b.Panels {
		require.False(t, ids[p.ID], "two panels have the id %d", p.ID)
		ids[p.ID] = true
		for x := p.Grid.X; x < p.Grid.X+p.Grid.W; x++ {
			for y := p.Grid.Y; y < p.Grid.Y+p.Grid.H; y++ {
				require.Empty(t, taken[[2]int{x, y}], "%s is on it", p.Title)
				taken[[2]int{x, y}] = p.Title
			}
		}
		if p.Type == "row" {
			continue
		}
		require.NotEmpty(t, p.Targets, p.Title)
		for _, target := range p.Targets {
			require.Equal(t, source{"prometheus", "${" + b.Templating.List[0].Name + "}"}, target.Source, p.Title)
			assert.NotEmpty(t, h.evaluate(t, grafana(target.Expr)), "%s shows nothing: %s", p.Title, target.Expr)
			expressions++
		}
	}
	require.Greater(t, expressions, 25)
}

// well replaces values that depend on the machine of the test by those of a healthy cluster.
var well = map[string]float64{
	`tikv_store_size_bytes{type="available"}`:           1e15,
	`pd_cluster_health`:                                 0,
	`tikv_raftstore_append_log_duration_seconds_bucket`: 1e6, // all are in the first one
}

// causes are, for each alert, the values that must raise it.
var causes = map[string]map[string]float64{
	"ShoalUnavailable":      {`pd_cluster_health{level="unavailable"}`: 1},
	"ShoalAtRisk":           {`pd_cluster_health{level="risk"}`: 2},
	"ShoalNoScheduler":      {`pd_cluster_health`: math.NaN()},
	"ShoalProcessDown":      {`up{job="shoal-scheduler"}`: 0},
	"ShoalDiskFull":         {`shoal_store_disk_usage`: 1},
	"ShoalDiskFillsUp":      {`tikv_store_size_bytes{type="available"}`: 1e6},
	"ShoalMemoryShort":      {`tikv_server_memory_used_bytes`: 1e15},
	"ShoalRefusesRequests":  {`tikv_scheduler_too_busy_total`: 1e6},
	"ShoalStoreStuck":       {`shoal_server_stuck_seconds`: 6},
	"ShoalTransactionsWait": {`tikv_lock_manager_wait_table_status`: 1000},
	"ShoalSlowDisk": {
		`tikv_raftstore_append_log_duration_seconds_bucket{le="+Inf"}`: 1e9,
	},
	"ShoalDamagedData":    {`shoal_raftstore_damaged_replicas_total`: 1},
	"ShoalReplicasDiffer": {`shoal_raftstore_replica_differences_total`: 1},
	"ShoalAuditFails":     {`shoal_audit_write_failures_total`: 1},
	"ShoalNextStartFails": {`shoal_next_start_fails`: 1},
	"ShoalLogDropsLines":  {`shoal_log_dropped_lines_total`: 1},

	"ShoalCertificateExpires": {`shoal_certificate_expiring`: 1},

	"ShoalSchedulerSpace":  {`pd_server_etcd_state{type="noSpace"}`: 1},
	"ShoalTimestampsAhead": {`pd_cluster_tso_gap_millionseconds`: 1e6},
	"ShoalKeyspaceFillsUp": {`shoal_keyspace_size_bytes`: 1 << 30},
	"ShoalOldVersionsStay": {`tikv_gcworker_autogc_safe_point`: 4e17},
	"ShoalNobodyCollects":  {`shoal_gc_client_silence_seconds`: 1e5},
	"ShoalFeedsBehind":     {`tikv_cdc_min_resolved_ts_lag`: 1e5},
	"ShoalConsumerBehind":  {`shoal_consumer_lag_seconds`: 5e4},
	"ShoalLeasesOverdue":   {`shoal_leases_overdue_seconds`: 61},
	"ShoalBackupOld":       {`shoal_backups_overdue`: 1},
	"ShoalLogBackupBehind": {`shoal_log_backup_lag_seconds`: 1e3},
	"ShoalStandbyBehind":   {`shoal_standby_lag_seconds`: 1e3},

	"ShoalGatewayCutOff": {`shoal_http_grants_age_seconds`: 1e3},
	"ShoalGatewayFails":  {`shoal_http_requests_total{code="503"}`: 1e3},
}

const guide = "https://github.com/shoal-kv/shoal/blob/main/docs/"

// testAlerts checks that each alert is silent in a healthy cluster, fires for its cause, and links to a
// section of a page in docs/.
func testAlerts(t *testing.T, h history) {
	groups, errs := rulefmt.ParseFile(filepath.Join(root, "etc/prometheus/alerts.yml"), false, model.UTF8Validation,
		parser.NewParser(parser.Options{}), slog.New(slog.DiscardHandler))
	require.Empty(t, errs)
	seen := 0
	for _, group := range groups.Groups {
		for _, rule := range group.Rules {
			healthy := h.with(t, well)
			assert.Empty(t, healthy.evaluate(t, rule.Expr), "%s fires without a cause", rule.Alert)
			require.Contains(t, causes, rule.Alert)
			assert.NotEmpty(t, healthy.with(t, causes[rule.Alert]).query(t, rule.Expr), "%s does not fire", rule.Alert)
			section, found := strings.CutPrefix(rule.Annotations["runbook_url"], guide)
			require.True(t, found, rule.Alert)
			page, anchor, _ := strings.Cut(section, "#")
			assert.True(t, headings(t, page)[anchor], "%s leads to no section: %s", rule.Alert, section)
			require.NotEmpty(t, rule.Annotations["summary"])
			require.Contains(t, []string{"critical", "warning"}, rule.Labels["severity"])
			seen++
		}
	}
	require.Len(t, causes, seen)
}

// headings returns the anchors of a page's sections.
func headings(t *testing.T, page string) map[string]bool {
	text, err := os.ReadFile(filepath.Join(root, "docs", page))
	require.NoError(t, err)
	anchors := make(map[string]bool)
	for _, h := range regexp.MustCompile(`(?m)^##+ (.*)$`).FindAllStringSubmatch(string(text), -1) {
		plain := regexp.MustCompile(`[^a-z0-9 -]`).ReplaceAllString(strings.ToLower(h[1]), "")
		anchors[strings.ReplaceAll(plain, " ", "-")] = true
	}
	return anchors
}

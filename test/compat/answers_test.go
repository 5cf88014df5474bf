//go:build e2e

package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/compat/promise"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// questions are commands of `shoal ctl` that run with -o json, in this order. The IDs are those in
// testdata/0.1.0-plain.txt. DIR is a directory for files; FOLLOWER is a store that has region 14 and does
// not lead it.
var questions = []string{
	"config show",
	"config set max-snapshot-count 8",
	"explain balance",
	"explain key orders/1",
	"explain region 10",
	"hot read",
	"hot write",
	"hot store",
	"kv put hello world",
	"kv get hello",
	"kv scan --limit 3",
	"kv export DIR/all.csv",
	"kv import DIR/all.csv",
	"kv del hello",
	"member",
	"member leader show",
	"placement show",
	"placement get --key orders/1",
	"placement replicas zzz zzzz 2",
	"placement remove pd replicas-zzz-zzzz",
	"recover plan DIR/plan.json",
	"region",
	"region 10",
	"region --key orders/1",
	"region check",
	"region check empty",
	"region scan",
	"region sibling 14",
	"region store 1",
	"region top --by size",
	"region split 10 5",
	"region transfer-leader 14 FOLLOWER --wait",
	"region scatter 14",
	"operator add transfer-leader 14 FOLLOWER",
	"operator show 14",
	"operator show",
	"operator history",
	"region merge 18 14 --wait",
	"consistency-check 14",
	"balancer pause balance-region 1h",
	"health", // it reports the pause
	"balancer resume balance-region",
	"balancer add evict-leader 1",
	"balancer config evict-leader",
	"balancer remove evict-leader",
	"store",
	"store 1",
	"store config",
	"store limit",
	"store limit 1 30",
	"store weight 1 1 1",
	"store label 1 rack=r1",
	"store remove-tombstone",
	"store list",
	"store show 1",
	"balancer show",
	"member defrag",
	"ping",
	"store can-stop 1",
	"upgrade",
	"debug zip DIR/debug.zip",
}

// txnQuestions run on the data in testdata/0.2.0-txn.txt.
var txnQuestions = []string{
	"gc", "txn list", "mvcc account", "backup DIR/backup", "restore DIR/backup --check",
	"kv add visits", "kv cas visits 1 5", "kv count --prefix visits",
}

// keyspaceQuestions run on the data in testdata/0.3.0-keyspaces.txt.
var keyspaceQuestions = []string{
	"access list",
	"access grant guest read --keyspace shop",
	"access revoke guest",
	"backup DIR/shop --keyspace shop",
	"restore DIR/shop --keyspace copy",
	"data",
	"keyspace list",
	"keyspace show shop",
	"keyspace create new",
	"keyspace disable new",
	"keyspace enable new",
	"kv ttl expires --keyspace shop --txn=false",
	"top --interval 100ms",
	"upgrade finish",
	"keyspace limit new --space 1GiB --requests 5000 --read-bandwidth 50MiB --write-bandwidth 10MiB",
	"access token create shop --expires 1h",
	"access token list",
	"store encryption",
	"audit-log",
}

// leaseQuestions run on the data in testdata/0.5.0-leases.txt. LEASE is the lease that has keys.
var leaseQuestions = []string{
	"lease list --keyspace shop",
	"lease show LEASE --keyspace shop",
	"kv ttl session/expires --keyspace shop --txn",
	"lease revoke LEASE --keyspace shop",
}

// TestPromisedAnswers queries running clusters like a program. It compares the fields of the answers, the
// routes of both HTTP servers and the names of metrics with those of the releases.
func TestPromisedAnswers(t *testing.T) {
	t.Parallel()
	bin, files := process.Binary(t), t.TempDir()
	open := func(s setup, name string) *cluster {
		dir := t.TempDir()
		unpack(t, "testdata/"+name+".tar.gz", dir)
		return s.start(t, bin, dir)
	}
	plain, txn, keyspaces := open(setup{}, "0.1.0-plain"), open(setup{}, "0.2.0-txn"), open(withKeyspaces, "0.3.0-keyspaces")
	leases := open(withLeases, "0.5.0-leases")
	answers := slices.Concat(plain.answers(bin, questions, "DIR", files), txn.answers(bin, txnQuestions, "DIR", files),
		keyspaces.answers(bin, keyspaceQuestions, "DIR", files),
		leases.answers(bin, leaseQuestions, "LEASE", leases.heldLease()))
	spool := txn.startSpool(bin)
	promise.Field.Keep(t, "promised/answers.txt", append(answers, spool.answers()...))
	promise.Metric.Keep(t, "promised/metrics.txt", plain.complete(promise.Metric, "promised/metrics.txt", "", func() []string {
		return slices.Concat(plain.metrics(), keyspaces.metrics(), txn.metricsAt("spool", spool.addr))
	}))
	promise.Route.Keep(t, "promised/routes.txt", plain.routes("promised/routes.txt"))
}

// answers returns the fields of the answers of the spool's commands.
func (s spool) answers() (answers []string) {
	for _, question := range []string{"write - --format csv --consistency any", "status", "purge"} {
		cmd := exec.Command(s.Bin, strings.Fields("spool "+question+" -o json --addr "+s.addr)...)
		cmd.Stdin = strings.NewReader("key,value\nhello,world\n")
		out, err := cmd.Output()
		require.NoError(s.c.t, err, question)
		answers = append(answers, fieldsOf(s.c.t, "spool "+question, string(out))...)
	}
	return answers
}

// answers returns the fields of the answers to questions, in which value replaces placeholder.
func (c *cluster) answers(bin string, questions []string, placeholder, value string) (answers []string) {
	for _, question := range questions {
		var err error
		fields := c.complete(promise.Field, "promised/answers.txt", "ctl "+question+": ", func() []string {
			var out string
			args := strings.Fields(strings.NewReplacer(placeholder, value, "FOLLOWER", c.followerOf(14)).Replace(question))
			if out, err = c.ctl(bin, append(args, "-o", "json")...); err != nil {
				return nil
			}
			return fieldsOf(c.t, "ctl "+question, out)
		})
		require.NotEmpty(c.t, fields, "%v", err)
		answers = append(answers, fields...)
	}
	return answers
}

func (c *cluster) followerOf(id uint64) string {
	for _, r := range c.Regions() {
		for _, p := range r.Peers {
			if r.ID == id && p.Store != r.Leader.Store {
				return fmt.Sprint(p.Store)
			}
		}
	}
	return ""
}

// complete calls ask until it has returned all entries of the list with this prefix, because some values
// appear only after some time. It returns everything that was returned at any time.
func (c *cluster) complete(kind promise.Kind, list, prefix string, ask func() []string) []string {
	var kept []string
	for _, entry := range promise.Entries(c.t, list) {
		if strings.HasPrefix(entry, prefix) {
			kept = append(kept, entry)
		}
	}
	seen := map[string]bool{}
	for deadline := time.Now().Add(requestTimeout / 4); ; time.Sleep(100 * time.Millisecond) {
		for _, entry := range ask() {
			seen[entry] = true
		}
		have := sortedKeys(seen)
		if len(have) > 0 && len(kind.Missing(c.t, kept, have)) == 0 || time.Now().After(deadline) {
			return have
		}
	}
}

// fieldsOf returns the fields of a JSON answer with their types. A null field has no type.
func fieldsOf(t *testing.T, of, answer string) (fields []string) {
	seen := map[string]bool{}
	var walk func(path string, v any)
	walk = func(path string, v any) {
		kind := ""
		switch v := v.(type) {
		case map[string]any:
			kind = "object"
			for name, field := range v {
				if strings.Trim(name, "0123456789") == "" {
					name = "ID"
				}
				walk(path+"."+name, field)
			}
		case []any:
			kind = "list"
			for _, one := range v {
				walk(path+"[]", one)
			}
		case string:
			kind = "string"
		case float64:
			kind = "number"
		case bool:
			kind = "boolean"
		default:
			return
		}
		seen[fmt.Sprintf("%s: %s %s", of, path, kind)] = true
	}
	for in := json.NewDecoder(strings.NewReader(answer)); in.More(); {
		var v any
		require.NoError(t, in.Decode(&v), "%s answers %s", of, answer)
		walk("", v)
	}
	return sortedKeys(seen)
}

var ownMetric = regexp.MustCompile(`^(tikv|pd|shoal)_`)

// chanceMetrics appear only if a store happens to send a message before its peer listens.
var chanceMetrics = []string{"tikv_server_raft_message_dropped_total", "tikv_server_report_failure_msg_total"}

// metrics returns Shoal's own metrics from all processes, with their types and labels.
func (c *cluster) metrics() []string {
	list := c.metricsAt("scheduler", c.PD())
	for _, address := range c.Status {
		list = append(list, c.metricsAt("store", address)...)
	}
	return list
}

func (c *cluster) metricsAt(service, address string) (list []string) {
	page, _ := c.Request(http.MethodGet, "http://"+address+"/metrics", "")
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(page))
	require.NoError(c.t, err)
	for name, family := range families {
		if !ownMetric.MatchString(name) || slices.Contains(chanceMetrics, name) {
			continue
		}
		list = append(list, fmt.Sprintf("%s %s %s", service, name, strings.ToLower(family.GetType().String())))
		for _, m := range family.Metric {
			for _, l := range m.Label {
				list = append(list, fmt.Sprintf("%s %s{%s}", service, name, l.GetName()))
			}
		}
	}
	return list
}

// pathLiteral matches possible routes in the source of an HTTP server.
var pathLiteral = regexp.MustCompile(`"(?:[A-Z]+ )?(/[\w/{}.-]*)"`)

// routes returns the routes of a store and of the scheduler. For a request with a method that no route has, a
// server returns the methods of the path and does nothing else. The candidates for paths come from the list
// and from the source.
func (c *cluster) routes(list string) (routes []string) {
	paths := map[string]map[string]bool{"store": {}, "scheduler": {}}
	for _, entry := range promise.Entries(c.t, list) {
		fields := strings.Fields(entry)
		paths[fields[0]][fields[2]] = true
	}
	for dir, prefixes := range map[string][]string{
		"../../kv/server/status": {""}, "../../internal/profiling": {""}, "../../scheduler/dashboard": {"", "/dashboard/api/"},
		"../../scheduler/server": {""}, "../../scheduler/httpapi": {"", "/pd/api/v1", "/shoal/api/v1"},
	} {
		files, err := filepath.Glob(dir + "/*.go")
		require.NoError(c.t, err)
		for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
			source, err := os.ReadFile(file)
			require.NoError(c.t, err)
			for _, found := range pathLiteral.FindAllSubmatch(source, -1) {
				for _, prefix := range prefixes {
					paths["scheduler"][prefix+string(found[1])] = true
					paths["store"][prefix+string(found[1])] = true
				}
			}
		}
	}
	for service, address := range map[string]string{"store": c.Status[0], "scheduler": c.PD()} {
		for path := range paths[service] {
			for _, method := range c.methods("http://" + address + pathParameter.ReplaceAllString(path, "1")) {
				if method != http.MethodHead { // GET includes HEAD
					routes = append(routes, service+" "+method+" "+path)
				}
			}
		}
	}
	return routes
}

var pathParameter = regexp.MustCompile(`\{[^}]*\}`)

func (c *cluster) methods(url string) []string {
	req, err := http.NewRequest("PROBE", url, nil)
	require.NoError(c.t, err)
	res, err := http.DefaultClient.Do(req)
	require.NoError(c.t, err)
	require.NoError(c.t, res.Body.Close())
	switch res.StatusCode {
	case http.StatusNotFound:
		return nil
	case http.StatusMethodNotAllowed:
		return strings.Split(res.Header.Get("Allow"), ", ")
	}
	return []string{"ANY"}
}

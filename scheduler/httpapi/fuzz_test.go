package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/meta"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
)

// simulated is the leader and the only member of a simulated cluster.
type simulated struct{ c *schedsim.Cluster }

func (s simulated) Leader() Leader { return s }
func (s simulated) Group() Group   { return s.group() }

func (s simulated) Read(f func(*machine.Term)) { f(s.c.Term) }
func (s simulated) Now() machine.Now           { return machine.Now{Now: s.c.Now(), Wall: s.c.Now()} }
func (s simulated) Health() api.Health         { return api.Health{} }
func (s simulated) Recovery() Recovery         { return s }

func (s simulated) RaiseTimestamps(uint64) error { return nil }

func (s simulated) BootstrapTime(context.Context) (time.Time, error) { return time.Unix(1, 0), nil }

func (s simulated) Act(f func(*machine.Term, machine.Now) error) error { return f(s.c.Term, s.Now()) }

func (s simulated) Change(f func(*machine.Term, machine.Now) (*machine.Save, error)) error {
	return s.c.Save(f(s.c.Term, s.Now()))
}

func (s simulated) Scatter([]uint64, string) []api.Unmoved { return nil }

func (s simulated) Split(context.Context, [][]byte, uint64) ([]uint64, int, error) {
	return nil, 0, nil
}

func (s simulated) Begin([]uint64, time.Duration) error { return nil }
func (s simulated) Abort() error                        { return nil }
func (s simulated) Show() []api.RecoveryStage           { return nil }

type members struct{ self meta.MemberInfo }

func (s simulated) group() Group { return members{meta.MemberInfo{ID: 1, Name: "one"}} }

func (members) ClusterID() uint64                      { return 1 }
func (m members) Self() meta.MemberInfo                { return m.self }
func (m members) Members() []meta.MemberInfo           { return []meta.MemberInfo{m.self} }
func (m members) Leader() (meta.MemberInfo, bool)      { return m.self, true }
func (m members) EtcdLeader() (meta.MemberInfo, bool)  { return m.self, true }
func (members) MoveLead(context.Context, uint64) error { return nil }
func (members) Remove(context.Context, uint64) error   { return nil }
func (members) SetPeerURLs(context.Context, uint64, []string) error {
	return nil
}
func (members) Space() meta.Space                { return meta.Space{} }
func (members) Defragment(context.Context) error { return nil }

// changes returns all requests that change something, in a fixed order: "POST /stores/limit".
func changes(a *API) (all []string) {
	for prefix, routes := range a.routes() { // order-free: sorted below
		for _, r := range routes {
			if r.method != http.MethodGet {
				all = append(all, r.method+" "+prefix+r.path)
			}
		}
	}
	slices.Sort(all)
	return all
}

// A change with any body gets one of the documented status codes, and the scheduler continues.
func FuzzBodies(f *testing.F) {
	for i, request := range changes(New(Config{Logger: zap.NewNop()}, simulated{})) {
		_, path, _ := strings.Cut(request, " ")
		body, known := examples[strings.TrimPrefix(path, api.Prefix)]
		if !known {
			body = `{}`
		}
		f.Add(uint8(i), "1", "", []byte(body))
	}
	f.Fuzz(func(t *testing.T, which uint8, name, query string, body []byte) {
		c := schedsim.New(schedsim.Config{}, 3)
		a := New(Config{Logger: zap.NewNop()}, simulated{c})
		all := changes(a)
		method, path, _ := strings.Cut(all[int(which)%len(all)], " ")
		for _, part := range []string{"{id}", "{name}", "{group}", "{service}"} {
			path = strings.ReplaceAll(path, part, url.PathEscape(name))
		}
		r := httptest.NewRequestWithContext(t.Context(), method, "/", bytes.NewReader(body))
		r.URL.Path, r.URL.RawQuery = path, query
		w := httptest.NewRecorder()
		a.Mux().ServeHTTP(w, r)
		require.Contains(t, []int{
			http.StatusOK, http.StatusMovedPermanently, http.StatusTemporaryRedirect, http.StatusBadRequest,
			http.StatusForbidden,
			http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusConflict, http.StatusGone,
			http.StatusRequestEntityTooLarge, http.StatusInternalServerError,
		}, w.Code)
		c.Run(2*machine.TickEvery, nil)
	})
}

// examples are bodies that are accepted.
var examples = map[string]string{
	"/config":                            `{"max-snapshot-count":5,"replication.max-replicas":3}`,
	"/config/schedule":                   `{"leader-schedule-limit":4}`,
	"/config/replicate":                  `{"location-labels":"zone,host"}`,
	"/config/replication-mode":           `{"replication-mode":"majority"}`,
	"/config/rule":                       `{"group_id":"pd","id":"x","start_key":"","end_key":"","role":"voter","count":3}`,
	"/config/rules":                      `[{"group_id":"pd","id":"x","start_key":"61","end_key":"62","role":"voter","count":3}]`,
	"/config/rules/batch":                `[{"group_id":"pd","id":"x","role":"voter","count":3,"action":"add"}]`,
	"/config/rule_group":                 `{"id":"pd","index":1,"override":true}`,
	"/config/placement-rule":             `[{"group_id":"pd","rules":[{"id":"x","role":"voter","count":3}]}]`,
	"/operators":                         `{"name":"transfer-leader","region_id":1073741824,"to_store_id":2}`,
	"/regions/scatter":                   `{"start_key":"61","end_key":"62"}`,
	"/regions/split":                     `{"split_keys":["61"],"retry_limit":1}`,
	"/schedulers":                        `{"name":"evict-leader-scheduler","store_id":1}`,
	"/store/{id}/label":                  `{"zone":"a"}`,
	"/store/{id}/weight":                 `{"leader":1,"region":1.5}`,
	"/store/{id}/limit":                  `{"rate":5,"type":"add-peer"}`,
	"/stores/limit":                      `{"rate":5}`,
	"/admin/log":                         `"info"`,
	"/admin/unsafe/remove-failed-stores": `{"stores":[3],"timeout":60}`,
}

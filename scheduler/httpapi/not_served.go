package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// NotServed has the routes of PD's API that Shoal does not serve, with the reasons. A key is the beginning
// of a path below api.Prefix, after a method if only that one is missing.
var NotServed = map[string]string{
	"/config/pd-server":            "none of its items exists here",
	"/config/label-property":       "replaced by placement rules long ago",
	"POST /config/cluster-version": "the version is that of the oldest store, and nobody's to set",
	"/hotspot/regions/history":     "no history of hot regions is kept",
	"/regions/writequery":          "stores do not report queries by region",
	"/regions/readquery":           "stores do not report queries by region",
	"/regions/cpu":                 "stores do not report CPU by region",
	"/regions/accelerate-schedule": "every heartbeat has its region checked: nothing waits to be accelerated",
	"POST /members/name/":          "members have no priorities; leader/transfer names the next leader",
	"/admin/storage/region/":       "what is saved of a region follows the cache: admin/cache/region removes both",
	"/admin/persist-file/":         "the scheduler writes no files for others",
	"/admin/cluster/markers/":      "restoring from volume snapshots, or to a point in time, is not offered",
	"/admin/base-alloc-id":         "ids are restored with etcd's data",
	"/admin/reset-ts":              "timestamps are restored with etcd's data",
	"/service-middleware/":         "requests are neither rate-limited nor audited",
	"/plugin":                      "there are no plugins",
	"/metric/":                     "no Prometheus stands behind the scheduler",
	"/tso/allocator/":              "there is one timestamp oracle, and no local ones",
	"/debug/pprof/zip":             "every profile is served by itself",
}

// notServedV2 is the same for the second version of PD's API, with whole paths.
var notServedV2 = map[string]string{
	"POST " + api.KeyspacePrefix + "/id": "the scheduler chooses the ID of a keyspace: create it by its name",
	"/pd/api/v2/tso/keyspace-groups":     "there is one timestamp oracle for all keyspaces",
	"/pd/api/v2/gc/safepoint":            "all keyspaces share the safe point of the cluster: see " + api.Prefix + "/gc/safepoint",
}

// Handler returns Mux with an answer that says why a route of PD is missing. Its status remains 404, by which
// tools recognize a PD without the route.
func (a *API) Handler() http.Handler {
	mux := a.Mux()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, pattern := mux.Handler(r); pattern == "" {
			if why := whyNotServed(r.Method, r.URL.Path); why != "" {
				writeJSON(w, http.StatusNotFound, fmt.Sprintf("Shoal does not serve %.10s %.200s: %s", r.Method, r.URL.Path, why))
				return
			}
		}
		mux.ServeHTTP(w, r)
	})
}

func whyNotServed(method, path string) string {
	table := notServedV2
	if rest, found := strings.CutPrefix(path, api.Prefix); found {
		table, path = NotServed, rest
	}
	for start, why := range table { // order-free: no key begins with another one
		if strings.HasPrefix(path, start) || strings.HasPrefix(method+" "+path, start) {
			return why
		}
	}
	return ""
}

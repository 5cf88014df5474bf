package httpapi

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/view"
)

const (
	defaultRegionLimit = 16
	maxRegionLimit     = 10240
)

// regionRoutes concern the current state of regions.
func (a *API) regionRoutes() []route {
	routes := []route{
		{"GET", "/regions", a.onCluster(httpRegions)},
		{"GET", "/regions/count", a.onCluster(httpRegionCount)},
		{"GET", "/regions/key", a.onCluster(httpRegionsFrom)},
		{"GET", "/regions/store/{id}", a.onCluster(httpRegionsOnStore)},
		{"GET", "/regions/keyspace/id/{id}", a.onCluster(httpKeyspaceRegions)},
		{"GET", "/regions/sibling/{id}", a.onCluster(withRegion(httpSiblings))},
		{"GET", "/regions/range-holes", a.onCluster(httpHoles)},
		{"GET", "/regions/replicated", a.onCluster(httpReplicated)},
		{"GET", "/region/id/{id}", a.onCluster(withRegion(httpRegion))},
		{"GET", "/region/key/{key...}", a.onCluster(httpRegionOf)},
		{"GET", "/stats/region", a.onCluster(httpRegionStats)},
		{"POST", "/regions/scatter", a.onCluster(withBody(httpScatter))},
		{"POST", "/regions/split", a.onCluster(withBody(httpSplit))},
		{"DELETE", "/admin/cache/regions", a.onCluster(httpForgetRegions)},
		{"DELETE", "/admin/cache/region/{id}", a.onCluster(withRegion(httpForgetRegion))},
	}
	for name, figure := range topFigures { // order-free: routes of different paths
		routes = append(routes, route{"GET", "/regions/" + name, a.onCluster(httpTop(figure))})
	}
	return routes
}

// regionList is a reply with a list of regions. It encodes one region at a time, because there may be a
// million.
type regionList []*cluster.Region

func (list regionList) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json; charset=UTF-8")
	out := bufio.NewWriterSize(w, 64<<10)
	_, _ = fmt.Fprintf(out, `{"count":%d,"regions":[`, len(list))
	for i, r := range list {
		one, err := json.Marshal(view.Region(r))
		if err != nil {
			panic("a region cannot be encoded: " + err.Error())
		}
		if i > 0 {
			one = append([]byte{','}, one...)
		}
		if _, err := out.Write(one); err != nil {
			return // the client has disconnected
		}
	}
	_, _ = out.WriteString("]}\n")
	_ = out.Flush()
}

// regionsThat returns the regions that satisfy a condition.
func (t *term) regionsThat(want func(*cluster.Region) bool) regionList {
	var list regionList
	t.Regions(nil, nil, func(r *cluster.Region) {
		if want(r) {
			list = append(list, r)
		}
	})
	return list
}

func httpRegions(t *term, _ *http.Request) (any, error) {
	return t.regionsThat(func(*cluster.Region) bool { return true }), nil
}

func httpRegionCount(t *term, _ *http.Request) (any, error) {
	return compact{map[string]int{"count": view.Cluster(t, (*cluster.Cluster).RegionCount)}}, nil
}

// httpRegionsFrom returns at most ?limit= regions from ?key= to ?end_key=, and all of them if the limit is
// not positive. With ?format=hex the keys are in hexadecimal digits.
func httpRegionsFrom(t *term, r *http.Request) (any, error) {
	query := r.URL.Query()
	limit, err := queryNumber(r, "limit", defaultRegionLimit)
	if err != nil {
		return nil, err
	}
	start, end := []byte(query.Get("key")), []byte(query.Get("end_key"))
	if query.Get("format") == "hex" {
		if start, err = fromHex("key", query.Get("key")); err != nil {
			return nil, err
		}
		if end, err = fromHex("end_key", query.Get("end_key")); err != nil {
			return nil, err
		}
	}
	if limit > 0 {
		return regionList(t.Scan(start, end, min(limit, maxRegionLimit))), nil
	}
	var list regionList
	t.Regions(start, end, func(r *cluster.Region) { list = append(list, r) })
	return list, nil
}

// httpRegionsOnStore returns the regions with a peer on a store. ?type= selects those in which the peer
// leads, is a learner, or has not caught up.
func httpRegionsOnStore(t *term, r *http.Request) (any, error) {
	id, err := pathID(r)
	if err != nil {
		return nil, err
	}
	var want func(*cluster.Region) bool
	switch kind := r.URL.Query().Get("type"); kind {
	case "", "all":
		want = func(r *cluster.Region) bool { return r.OnStore(id) != nil }
	case "leader":
		want = func(r *cluster.Region) bool { return r.LeaderStore() == id }
	case "learner":
		want = func(r *cluster.Region) bool { return r.OnStore(id).GetRole() == metapb.PeerRole_Learner }
	case "pending":
		want = func(r *cluster.Region) bool { p := r.OnStore(id); return p != nil && r.IsPending(p.Id) }
	default:
		return nil, badRequest("type %q must be all, leader, learner or pending", kind)
	}
	return t.regionsThat(want), nil
}

func httpRegion(_ *term, region *cluster.Region) (any, error) {
	return compact{view.Region(region)}, nil
}

func regionNotFound(what string) error {
	return notFound("[PD:region:ErrRegionNotFound]%s not found", what)
}

// httpRegionOf returns the region of a key. Tools escape the key as in a query, so a space may be a plus
// sign.
func httpRegionOf(t *term, r *http.Request) (any, error) {
	text, err := url.QueryUnescape(strings.TrimPrefix(r.URL.EscapedPath(), api.Prefix+"/region/key/"))
	if err != nil {
		return nil, badRequest("%s", err)
	}
	key := []byte(text)
	if r.URL.Query().Get("format") == "hex" {
		if key, err = fromHex("key", text); err != nil {
			return nil, err
		}
	}
	region := view.Cluster(t, func(p *cluster.Cluster) *cluster.Region { return p.RegionOf(key) })
	if region == nil {
		return nil, regionNotFound("the region of key " + api.Key(key).String())
	}
	return compact{view.Region(region)}, nil
}

// httpSiblings returns the neighbours of a region, if there are any.
func httpSiblings(t *term, region *cluster.Region) (any, error) {
	var list regionList
	t.Read(func(m *machine.Term) {
		for _, n := range []*cluster.Region{m.Cluster.RegionBefore(region.Meta.StartKey), m.Cluster.RegionAfter(region)} {
			if n != nil {
				list = append(list, n)
			}
		}
	})
	return list, nil
}

package httpapi

import (
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// keyspaceRoutes are PD's requests about keyspaces.
func (a *API) keyspaceRoutes() []route {
	return []route{
		{"GET", "", a.onCluster(httpKeyspaces)},
		{"POST", "", a.onCluster(withBody(a.httpCreateKeyspace))},
		{"GET", "/{name}", a.onCluster(func(t *term, r *http.Request) (any, error) { return keyspaceNamed(t, r.PathValue("name")) })},
		{"GET", "/id/{id}", a.onCluster(httpKeyspaceByID)},
		{"PUT", "/{name}/state", a.onCluster(withBody(a.httpChangeKeyspace))},
		{"PATCH", "/{name}/config", a.onCluster(withBody(a.httpConfigureKeyspace))},
		{"PATCH", "/{name}/limits", a.onCluster(withBody(a.httpLimitKeyspace))},
	}
}

// httpKeyspaces returns a page. The token of the next page is the first ID on it.
func httpKeyspaces(t *term, r *http.Request) (any, error) {
	from, err := queryNumber(r, "page_token", 0)
	if err != nil {
		return nil, err
	}
	limit, err := queryNumber(r, "limit", 0)
	if err != nil {
		return nil, err
	}
	res := api.Keyspaces{Keyspaces: []api.Keyspace{}}
	for _, k := range t.Keyspaces(func(k api.Keyspace) bool { return int(k.ID) >= from }) {
		if limit > 0 && len(res.Keyspaces) == limit {
			res.NextPageToken = strconv.Itoa(int(k.ID))
			break
		}
		res.Keyspaces = append(res.Keyspaces, k)
	}
	return res, nil
}

func keyspaceWhere(t *term, what string, match func(api.Keyspace) bool) (any, error) {
	if found := t.Keyspaces(match); len(found) > 0 {
		return found[0], nil
	}
	return nil, &apiError{http.StatusInternalServerError, "keyspace does not exist: " + what}
}

func keyspaceNamed(t *term, name string) (any, error) {
	return keyspaceWhere(t, strconv.Quote(name), func(k api.Keyspace) bool { return k.Name == name })
}

func httpKeyspaceByID(t *term, r *http.Request) (any, error) {
	id, err := pathID(r)
	if err != nil {
		return nil, err
	}
	return keyspaceWhere(t, strconv.FormatUint(id, 10), func(k api.Keyspace) bool { return uint64(k.ID) == id })
}

// httpKeyspaceRegions returns at most ?limit= regions of a keyspace: those of its raw keys, and then those of
// its transactions.
func httpKeyspaceRegions(t *term, r *http.Request) (any, error) {
	found, err := httpKeyspaceByID(t, r)
	if err != nil {
		return nil, err
	}
	limit, err := queryNumber(r, "limit", defaultRegionLimit)
	if err != nil {
		return nil, err
	}
	if limit <= 0 || limit > maxRegionLimit {
		limit = maxRegionLimit
	}
	var list regionList
	for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
		if start, end := keyspace.Range(mode, found.(api.Keyspace).ID); len(list) < limit {
			list = append(list, t.Scan(start, end, limit-len(list))...)
		}
	}
	return list, nil
}

// httpCreateKeyspace creates a keyspace, and returns when clients can use it.
func (a *API) httpCreateKeyspace(t *term, r *http.Request, q api.NewKeyspace) (any, error) {
	var id uint32
	err := t.change(http.StatusBadRequest, func(m *machine.Term, at machine.Now) (save *machine.Save, err error) {
		id, save, err = m.CreateKeyspace(q, at)
		return save, err
	})
	if err != nil {
		return nil, err
	}
	a.audit(r, "a keyspace is created", zap.String("keyspace", q.Name), zap.Uint32("id", id))
	boundaries := machine.KeyspaceBoundaries(id)
	if _, done, err := t.Split(r.Context(), boundaries, 0); err != nil || done < len(boundaries) {
		return nil, &apiError{http.StatusInternalServerError, "the regions are not divided at the boundaries of the keyspace yet: " +
			"create it again to continue"}
	}
	err = t.change(http.StatusInternalServerError, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.OpenKeyspace(id, at)
	})
	if err != nil {
		return nil, err
	}
	return keyspaceNamed(t, q.Name)
}

func (a *API) httpChangeKeyspace(t *term, r *http.Request, q api.ChangeKeyspace) (any, error) {
	name, state := r.PathValue("name"), api.KeyspaceState(strings.ToUpper(q.State))
	err := t.change(http.StatusBadRequest, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.SetKeyspaceState(name, state, at)
	})
	if err != nil {
		return nil, err
	}
	a.audit(r, "the state of a keyspace is set", zap.String("keyspace", name), zap.String("state", string(state)))
	return keyspaceNamed(t, name)
}

func (a *API) httpConfigureKeyspace(t *term, r *http.Request, q api.ConfigureKeyspace) (any, error) {
	name := r.PathValue("name")
	err := t.change(http.StatusBadRequest, func(m *machine.Term, _ machine.Now) (*machine.Save, error) {
		return m.ConfigureKeyspace(name, q.Config)
	})
	if err != nil {
		return nil, err
	}
	a.audit(r, "a keyspace is configured", zap.String("keyspace", name),
		zap.Strings("items", slices.Sorted(maps.Keys(q.Config))))
	return keyspaceNamed(t, name)
}

func (a *API) httpLimitKeyspace(t *term, r *http.Request, q api.LimitKeyspace) (any, error) {
	if q == (api.LimitKeyspace{}) {
		return nil, badRequest("the request names no limit: there are space, requests, read_bandwidth and write_bandwidth")
	}
	name := r.PathValue("name")
	err := t.change(http.StatusBadRequest, func(m *machine.Term, _ machine.Now) (*machine.Save, error) {
		return m.LimitKeyspace(name, q)
	})
	if err != nil {
		return nil, err
	}
	a.audit(r, "limits of a keyspace are set", zap.String("keyspace", name), zap.Any("limits", q))
	return keyspaceNamed(t, name)
}

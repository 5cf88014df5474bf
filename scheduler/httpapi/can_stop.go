package httpapi

import (
	"net/http"
	"strconv"
)

// httpCanStop reports whether the stores ?store= can stop together. It does not rely on the stores
// ?unreachable=. Both parameters may be repeated.
func httpCanStop(t *term, r *http.Request) (any, error) {
	stopping, err := t.queryStores(r, "store")
	if err != nil {
		return nil, err
	}
	if len(stopping) == 0 {
		return nil, badRequest("name the stores that are to stop: ?store=1&store=2")
	}
	unreachable, err := t.queryStores(r, "unreachable")
	if err != nil {
		return nil, err
	}
	return t.CanStop(stopping, unreachable), nil
}

// queryStores parses the values of a parameter as the IDs of known stores.
func (t *term) queryStores(r *http.Request, name string) (ids []uint64, err error) {
	find := t.StoresByID()
	for _, text := range r.URL.Query()[name] {
		id, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return nil, badRequest("%s is %q; it must be the ID of a store", name, text)
		}
		if find(id) == nil {
			return nil, notFound("store %d not found", id)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

package httpapi

import (
	"net/http"
	"slices"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// consumerRoutes show and change the holds of consumers. {name} is a keyspace.
func (a *API) consumerRoutes() []route {
	return []route{
		{"GET", "/consumers", a.onCluster(httpConsumers)},
		{"GET", "/consumers/of/{name}", a.onCluster(httpConsumers)},
		{"POST", "/consumers/hold", a.onCluster(withBody(httpHoldChanges))},
		{"POST", "/consumers/hold/{name}", a.onCluster(withBody(httpHoldChanges))},
		{"DELETE", "/consumers/{consumer}", a.onCluster(httpForgetConsumer)},
		{"DELETE", "/consumers/{consumer}/of/{name}", a.onCluster(httpForgetConsumer)},
	}
}

func httpConsumers(t *term, r *http.Request) (any, error) {
	var all []api.Consumer
	at, name := t.Now(), r.PathValue("name")
	t.Read(func(m *machine.Term) { all = m.Consumers(at) })
	return slices.DeleteFunc(all, func(c api.Consumer) bool { return name != "" && c.Keyspace != name }), nil
}

func httpHoldChanges(t *term, r *http.Request, h api.Hold) (any, error) {
	return "The changes are kept.", t.change(http.StatusInternalServerError,
		func(m *machine.Term, at machine.Now) (*machine.Save, error) {
			save, err := m.HoldChanges(r.PathValue("name"), h, at)
			switch errcode.Of(err) {
			case errcode.TooOld:
				return nil, refused(http.StatusGone, err)
			case errcode.Unsupported:
				return nil, refused(http.StatusConflict, err)
			}
			return save, refused(http.StatusBadRequest, err)
		})
}

// httpForgetConsumer answers whether the consumer has had a hold.
func httpForgetConsumer(t *term, r *http.Request) (any, error) {
	known := false
	err := t.change(http.StatusInternalServerError, func(m *machine.Term, _ machine.Now) (*machine.Save, error) {
		save := m.ForgetConsumer(r.PathValue("name"), r.PathValue("consumer"))
		known = save != nil
		return save, nil
	})
	return known, err
}

package status

import (
	"reflect"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

// Every route has a class, so that a new one cannot change a store without a record.
func TestEveryRouteHasAClass(t *testing.T) {
	o := Options{Metrics: prometheus.NewRegistry(), Recovery: struct{ Recovery }{}}
	for v, i := reflect.ValueOf(&o).Elem(), 0; i < v.NumField(); i++ { // a route exists only with its source
		switch f := v.Field(i); f.Kind() {
		case reflect.Func:
			f.Set(reflect.MakeFunc(f.Type(), nil))
		case reflect.Pointer:
			f.Set(reflect.New(f.Type().Elem()))
		case reflect.Interface:
			require.False(t, f.IsNil(), "set %s above", v.Type().Field(i).Name)
		}
	}
	require.Empty(t, Classes().Faults(Handler(o).Patterns), "see classes.go")
}

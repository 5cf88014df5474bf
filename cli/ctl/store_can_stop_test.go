package ctl

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// replacedStore starts a scheduler whose store 2 has replaced store 1, and cannot be spared. It returns the
// address of the scheduler, which is also that of both stores.
func replacedStore(t *testing.T) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path.Base(r.URL.Path) {
		case "stores":
			fmt.Fprintf(w, `{"stores":[{"store":{"id":1,"address":%q}},{"store":{"id":2,"address":%[1]q}}]}`, r.Host)
		case "can-stop":
			fmt.Fprintf(w, `{"can_stop":%t}`, !slices.Contains(r.URL.Query()["store"], "2"))
		default:
			http.Error(w, r.URL.Path, http.StatusBadRequest)
		}
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestCanStopChecksTheSuccessorOfAReplacedStore(t *testing.T) {
	_, err := runWith("", "--pd", replacedStore(t), "store", "can-stop", "1")
	require.ErrorContains(t, err, "cannot stop now")
}

func TestAnAddressOfTwoStoresIsAmbiguous(t *testing.T) {
	at := replacedStore(t)
	for _, verb := range []string{"delete", "drain"} {
		_, err := runWith("", "--pd", at, "store", verb, at)
		require.ErrorContains(t, err, "the stores [1 2] share the address")
	}
	_, err := runWith("", "--pd", at, "store", "delete", at, "--force")
	require.ErrorContains(t, err, "/store/1", "the request is for the lost store")
}

func TestDeleteByAddressSparesTheSuccessorOfALostStore(t *testing.T) {
	const lost, drained = `"state_name":"Tombstone","replaced_by":2`, `"state_name":"Tombstone"`
	const up, silent = `"state_name":"Up"`, `"state_name":"Disconnected"`
	for _, c := range []struct{ first, second, flags, want string }{
		{lost, up, "", "the stores [1 2] share the address"},
		{lost, up, "--force", "deletes /pd/api/v1/store/1"},
		{lost, silent, "--force", "the stores [1 2] share the address"},
		{up, `"state_name":"Down","replaced_by":1`, "--force", "deletes /pd/api/v1/store/2"},
		{drained, up, "", "deletes /pd/api/v1/store/2"},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodDelete {
				http.Error(w, "deletes "+r.URL.Path, http.StatusBadRequest)
				return
			}
			var stores []string
			for i, fields := range []string{c.first, c.second} {
				if r.URL.Query().Has("state") || !strings.Contains(fields, "Tombstone") {
					stores = append(stores, fmt.Sprintf(`{"store":{"id":%d,"address":"disk:1",%s}}`, i+1, fields))
				}
			}
			fmt.Fprintf(w, `{"stores":[%s]}`, strings.Join(stores, ","))
		}))
		_, err := runWith("", strings.Fields("store delete disk:1 --pd "+s.URL+" "+c.flags)...)
		s.Close()
		require.ErrorContains(t, err, c.want, "%+v", c)
	}
}

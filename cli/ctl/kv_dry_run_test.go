package ctl

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
)

// schedulerWith starts a scheduler whose cluster holds a kind of data. With "none", it fails each request.
func schedulerWith(t *testing.T, data string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch name := path.Base(r.URL.Path); {
		case data == "none":
			http.Error(w, "no leader", http.StatusInternalServerError)
		case name == "cluster":
			finished := registration.Cluster{Data: registration.Data(data), Known: feature.Latest, Finished: feature.Latest}
			json.NewEncoder(w).Encode(finished)
		case name == "shop":
			fmt.Fprint(w, `{"state":"ENABLED","config":{"shoal_default_keys":"raw"}}`)
		case name == "closed":
			fmt.Fprint(w, `{"state":"DISABLED"}`)
		default:
			http.Error(w, "there is no keyspace "+name, http.StatusNotFound)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestADryRunFailsWhereTheImportWould(t *testing.T) {
	for _, c := range []struct{ data, flags, rows, want string }{
		{"none", "", "b,1 a,", ""},
		{"none", "--txn", "b,1 a,", ""},
		{"", "--ingest", "b,1 a,2", "row 2 (line 3): its key comes before"},
		{"", "--ingest", "a,1 a,2 b,3", ""},
		{"", "--ingest --skip 1", "c,1 a,2 b,3", ""},
		{"", "--ingest --skip 2", "a,1", "--skip leaves out 2"},
		{"", "--ingest --txn", "a,1 b,", ""},
		{"", "--keyspace DEFAULT", "a,1", ""},
		{"raw", "--cf write", "a, x,1", ""},
		{"raw", "--cf other", "a,1", `--cf is "other"`},
		{"raw", "--txn", "a,1", "the cluster holds raw keys"},
		{"raw", "--keyspace shop", "a,1", "has no keyspaces"},
		{"transactional", "", "a,1 b,", ""},
		{"transactional", "--cf write", "a,1", "has raw keys only in keyspaces"},
		{"keyspaces", "", "a,1 red,2", "row 2 (line 3): keys that begin with r or x"},
		{"keyspaces", "--keyspace shop", "a, red,2", ""},
		{"keyspaces", "--keyspace shop --cf lock", "a,1", "only the column family default"},
		{"keyspaces", "--keyspace closed", "a,1", "is not enabled"},
		{"keyspaces", "--keyspace other", "a,1", "there is no keyspace other"},
	} {
		t.Run(fmt.Sprint(c.data, " ", c.flags, " ", c.rows), func(t *testing.T) {
			args := strings.Fields("kv import - --format csv --dry-run --pd " + schedulerWith(t, c.data) + " " + c.flags)
			_, err := runWith("key,value\n"+strings.ReplaceAll(c.rows, " ", "\n"), args...)
			if c.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.want)
			}
		})
	}
}

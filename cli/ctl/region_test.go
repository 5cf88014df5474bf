package ctl

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A peer and its successor share a table line during a replacement.
func TestPeerNotesAreShort(t *testing.T) {
	for role, note := range map[string]string{
		"": "", "Voter": "", "Learner": "learner", "IncomingVoter": "joining",
		"DemotingVoter": "leaving",
	} {
		require.Equal(t, note, peerNote(api.Region{}, api.Peer{RoleName: role}))
	}
}

// A table of regions fits into 100 columns, whatever happens to their peers.
func TestTroubledRegionsFitATerminal(t *testing.T) {
	var r api.Region
	for id, role := range []string{"Voter", "DemotingVoter", "IncomingVoter", "Learner"} {
		p := api.Peer{ID: uint64(id + 1), StoreID: uint64(id + 1), RoleName: role}
		r.Peers, r.Pending = append(r.Peers, p), append(r.Pending, p)
	}
	var out bytes.Buffer
	w := table.NewWriter()
	w.SetOutputMirror(&out)
	w.SetStyle(table.StyleLight)
	regionRows(w, []api.Region{r}, borderForm{KeyForm: form.Auto},
		&column{name: "epoch", value: func(api.Region) string { return "version 3, conf 6" }})
	w.Render()
	for line := range strings.Lines(out.String()) {
		require.LessOrEqual(t, len([]rune(strings.TrimRight(line, "\n"))), 100, out.String())
	}
	for _, words := range []string{
		"1 (pending),", "2 (leaving, pending),", "3 (joining, pending),",
		"4 (learner, pending) ",
	} {
		require.Contains(t, out.String(), words)
	}
}

func TestAScanAsksForAllRegions(t *testing.T) {
	pd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/regions/key") && r.FormValue("limit") == "0" {
			_, _ = io.WriteString(w, `{"regions":[`+regionJSON+`]}`)
		} else {
			_, _ = io.WriteString(w, "{}")
		}
	}))
	defer pd.Close()
	require.Contains(t, ctl(t, "--pd", pd.URL, "region", "scan", "-o", "json"), `"id": 2`)
}

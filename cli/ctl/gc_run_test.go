package ctl

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func TestGCRunReportsTheOutcomeOfItsOwnRun(t *testing.T) {
	const waiting, resolving = "waiting for an earlier run", string(api.ResolveLocks)
	automatic := api.GCRun{Step: api.ResolveLocks, Target: 1, Timestamp: timestamp.Span(10 * time.Minute)}
	stuck := api.GCRun{Step: api.ResolveLocks, Target: 10, Error: "no leader"}
	done := api.GCRun{Step: api.Collected, Target: 10}
	own := api.GCRun{Step: api.ResolveLocks, Target: 10}
	retry := api.GCRun{Step: api.ResolveLocks, Target: 10, LastFailure: "an older failure"}
	for name, c := range map[string]struct {
		answers []api.GCRun // in the order of the requests; then the scheduler is lost
		steps   []string
		err     string
	}{
		"an automatic run follows its failure": {
			[]api.GCRun{{}, own, own, {Step: api.TellStores, Target: 11, LastFailure: "no leader"}},
			[]string{resolving},
			"the collection failed: no leader",
		},
		"it succeeds after an earlier run has failed": {
			[]api.GCRun{{Step: api.TellStores}, {Step: api.CollectFails}, retry, retry, done},
			[]string{waiting, resolving},
			"",
		},
		"an automatic run follows its success": {
			[]api.GCRun{{}, own, own, {Step: api.TellStores, Target: 11}}, []string{resolving, nextRunBegan}, "",
		},
		"an automatic run begins just before it": {
			[]api.GCRun{{}, automatic, automatic, {Step: api.Collected, Target: 1}, own, own, done},
			[]string{waiting, resolving},
			"",
		},
		"automatic runs always begin first": {
			[]api.GCRun{{}, automatic, {}, automatic, {}, automatic}, nil, "other runs always began first",
		},
		"earlier runs keep failing": {
			[]api.GCRun{stuck, {Step: api.TellStores, Target: 11, LastFailure: "no leader"}},
			[]string{waiting + ": no leader"},
			"an earlier one has failed, and the scheduler is trying again: no leader",
		},
		"it says once why it waits": {
			[]api.GCRun{{}, own, own, stuck, own, stuck, done}, []string{resolving, resolving + ": no leader"}, "",
		},
		"each connection fails with another port": {
			[]api.GCRun{
				{},
				own,
				{Step: own.Step, Target: 10, Error: "read tcp a:5001->b:20160"},
				{Step: own.Step, Target: 10, Error: "read tcp a:5002->b:20160"},
				done,
			},
			[]string{resolving + ": read tcp a:5001->b:20160"},
			"",
		},
		"the scheduler is lost": {[]api.GCRun{{}, own}, nil, "gc may have stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			answers := make(chan api.GCRun, len(c.answers))
			for _, a := range c.answers {
				answers <- a
			}
			close(answers)
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if a, ok := <-answers; ok {
					_ = json.NewEncoder(w).Encode(a) // the client fails if the answer is lost
				} else {
					http.Error(w, "the term has ended", http.StatusInternalServerError)
				}
			}))
			defer s.Close()
			pd, err := pdapi.New(s.URL)
			require.NoError(t, err)
			var steps []string
			err = collect(t.Context(), pd, 0, func(step string) { steps = append(steps, step) })
			require.Equal(t, c.steps, steps)
			if c.err == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.err)
			}
		})
	}
}

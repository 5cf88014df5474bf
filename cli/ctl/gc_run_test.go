package ctl

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func TestGCRunReportsTheOutcomeOfItsOwnRun(t *testing.T) {
	own := api.GCRun{Step: api.ResolveLocks, Target: 10}
	retry := api.GCRun{Step: api.ResolveLocks, Target: 10, LastFailure: "an older failure"}
	for name, c := range map[string]struct {
		answers []api.GCRun // in the order of the requests; then the scheduler is lost
		steps   []api.GCStep
		err     string
	}{
		"an automatic run follows its failure": {
			[]api.GCRun{{}, own, own, {Step: api.TellStores, Target: 11, LastFailure: "no leader"}},
			[]api.GCStep{api.ResolveLocks},
			"the collection failed: no leader",
		},
		"it succeeds after an earlier run has failed": {
			[]api.GCRun{{Step: api.TellStores}, {Step: api.CollectFails}, retry, retry, {Step: api.Collected, Target: 10}},
			[]api.GCStep{"waiting for an earlier run", api.ResolveLocks},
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
			var steps []api.GCStep
			err = collect(t.Context(), pd, 0, func(step api.GCStep) { steps = append(steps, step) })
			require.Equal(t, c.steps, steps)
			if c.err == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.err)
			}
		})
	}
}

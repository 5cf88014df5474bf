//go:build clients

package sdk

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/wait"
)

// A client takes an answer with an unknown code for that of a proxy.
func TestBothPackagesKnowExactlyTheCodesOfOpenAPI(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(inCheckout(t, "services/gateway/openapi.json"))
	require.NoError(t, err)
	var document struct {
		Components struct {
			Schemas map[string]struct {
				Properties struct{ Code struct{ Enum []string } }
			}
		}
	}
	require.NoError(t, json.Unmarshal(text, &document))
	python := succeeds(t, presentClients(t).python(t, "-c",
		"import shoal\nfor code, kind in shoal._errors.BY_CODE.items(): print(code, kind.__name__)"))
	typescript := succeeds(t, exec.CommandContext(t.Context(), "node", "--input-type=module", "-e",
		`import { BY_CODE } from "../../sdk/typescript/dist/src/gateways.js";
		for (const code in BY_CODE) console.log(code, BY_CODE[code].name);`))
	require.Equal(t, python, typescript)
	var codes []string
	for line := range strings.Lines(python) {
		codes = append(codes, strings.Fields(line)[0])
	}
	require.ElementsMatch(t, document.Components.Schemas["Error"].Properties.Code.Enum, codes)
}

func TestAnAnswerThatMakesProgressOutlastsTheTimeout(t *testing.T) {
	t.Parallel()
	const answer = `{"results":[{"key":"aw==","value":"dg==","version":"1"}],"timestamp":"2"}`
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for i := 0; i < len(answer) && wait.Sleep(r.Context(), 100*time.Millisecond); i++ {
			_, _ = w.Write([]byte{answer[i]})
			_ = http.NewResponseController(w).Flush()
		}
	}))
	t.Cleanup(slow.Close)
	for _, language := range overHTTP {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			run := target{urls: []string{slow.URL}, timeout: 6 * time.Second}.driver(t, language)
			require.Equal(t, []string{"v"}, run(get("k"), nil))
		})
	}
}

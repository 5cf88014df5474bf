//go:build e2e

package integration

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// ownExpressions returns the expressions of the board and the alerts in etc/.
func ownExpressions(t *testing.T) (all []string) {
	text, err := os.ReadFile("../../etc/grafana/shoal.json")
	require.NoError(t, err)
	var board struct {
		Panels []struct {
			Targets []struct {
				Expr string `json:"expr"`
			} `json:"targets"`
		} `json:"panels"`
	}
	require.NoError(t, json.Unmarshal(text, &board))
	for _, p := range board.Panels {
		for _, target := range p.Targets {
			all = append(all, target.Expr)
		}
	}
	require.Greater(t, len(all), 25)
	text, err = os.ReadFile("../../etc/prometheus/alerts.yml")
	require.NoError(t, err)
	alerts := regexp.MustCompile(`(?m)^ +expr: '(.*)'$`).FindAllSubmatch(text, -1)
	require.Len(t, alerts, strings.Count(string(text), "- alert: "))
	for _, a := range alerts {
		all = append(all, string(a[1]))
	}
	return all
}

var (
	selector = regexp.MustCompile(`\b((?:tikv|pd|etcd|shoal|process)_[a-z0-9_]+)(?:\{([^}]*)\})?`)
	absent   = regexp.MustCompile(`^shoal_(keyspace|http|consumer)_`)
	equality = regexp.MustCompile(`[a-z_]+="[^"]*"`)
)

// requireOwnExpressions checks that a running cluster has every metric, with every value of a label, that the
// board and the alerts in etc/ use.
func requireOwnExpressions(t *testing.T, pages map[string]string) {
	lines := strings.Split(pages["store"]+pages["scheduler"]+pages["process"], "\n")
	shown := func(name, labels string) bool {
		for _, line := range lines {
			rest, ok := strings.CutPrefix(line, name)
			if !ok || !strings.HasPrefix(rest, "{") && !strings.HasPrefix(rest, " ") {
				continue
			}
			all := true
			for _, label := range equality.FindAllString(labels, -1) {
				all = all && strings.Contains(rest, label)
			}
			if all {
				return true
			}
		}
		return false
	}
	for _, expression := range ownExpressions(t) {
		for _, s := range selector.FindAllStringSubmatch(expression, -1) {
			// This cluster has no keyspace, gateway or consumer. test/monitoring fires their alerts.
			if absent.MatchString(s[1]) {
				continue
			}
			require.True(t, shown(s[1], s[2]), "no process shows %s, which is in %s", s[0], expression)
		}
	}
}

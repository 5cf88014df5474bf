//go:build e2e

package dashboard_test

import (
	"flag"
	"path/filepath"
	"testing"

	"github.com/shoal-kv/shoal/test/testkit/browser"
)

var (
	dashboardURL = flag.String("dashboard", "", "URL of the running scheduler of which TestScreenshots takes pictures")
	shotsDir     = flag.String("shots", "", "directory for the pictures of TestScreenshots and TestScenes")
)

// TestScreenshots saves screenshots of a running scheduler's page, wide and narrow, light and dark.
func TestScreenshots(t *testing.T) {
	url := *dashboardURL
	if url == "" {
		t.Skip("runs only on request: -dashboard URL")
	}
	b := browser.New(t)
	for _, window := range []struct {
		name, scheme string
		width        int
	}{
		{"wide-light", "light", 1440},
		{"wide-dark", "dark", 1440},
		{"middle-light", "light", 800},
		{"narrow-light", "light", 400},
		{"narrow-dark", "dark", 400},
	} {
		b.Open(url+"/dashboard", window.width, 900, window.scheme)
		b.Becomes(`document.getElementById("live")?.textContent === "live"`)
		b.Eval(`go(Math.floor(strip.buckets.length / 2)), showPicked()`)
		b.Shoot(filepath.Join(*shotsDir, window.name+".png"))
	}
	b.Quiet()
}

//go:build e2e

package dashboard_test

import (
	"flag"
	"path/filepath"
	"testing"
)

var (
	dashboardURL = flag.String("dashboard", "", "URL of the running scheduler of which TestScreenshots takes pictures")
	shotsDir     = flag.String("shots", ".", "directory for the pictures")
)

// TestScreenshots saves screenshots of a running scheduler's page, wide and narrow, light and dark.
func TestScreenshots(t *testing.T) {
	url := *dashboardURL
	if url == "" {
		t.Skip("runs only on request: -dashboard URL")
	}
	b := newBrowser(t)
	for _, window := range []struct {
		name, scheme string
		width        int
	}{
		{"wide-light", "light", 1440},
		{"wide-dark", "dark", 1440},
		{"middle-light", "light", 800},
		{"narrow-light", "light", 360},
		{"narrow-dark", "dark", 360},
	} {
		b.open(url+"/dashboard", window.width, 900, window.scheme)
		b.becomes(`document.querySelectorAll("#stores tbody tr").length > 0`)
		b.eval(`go(Math.floor(strip.buckets.length / 2)), new Promise(done => setTimeout(done, 7000))`)
		b.shoot(filepath.Join(*shotsDir, window.name+".png"))
	}
	b.quiet()
}

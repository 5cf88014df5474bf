package arch

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	pageLink    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	pageHeading = regexp.MustCompile(`(?m)^#+ (.+)$`)
	pageAnchor  = regexp.MustCompile(`<a id="([^"]+)">`)
	// notInAnchors are the characters that GitHub omits when it creates an anchor from a heading.
	notInAnchors = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
	fenced       = regexp.MustCompile("(?ms)^```.*?^```$")
	// citedPage matches a page in any other file, with its section if there is one.
	citedPage = regexp.MustCompile(`\bdocs/[\w/-]+\.md(?:#[\w-]+)?`)
)

// releasedLinks are the targets in the alerts, dashboards and units of releases, which users have installed.
var releasedLinks = map[string]string{
	"docs/deploy.md":     "",
	"docs/monitoring.md": "is-it-up what-to-watch",
	"docs/operating.md":  "memory is-it-up what-to-watch " + recoveryAnchors,
	"docs/recovery.md":   recoveryAnchors,
}

const recoveryAnchors = "a-full-disk damaged-data lost-schedulers replicas-that-differ space-of-the-schedulers-etcd"

func TestReleasedLinksStillWork(t *testing.T) {
	for page, sections := range releasedLinks {
		found := anchors(t, "../../"+page)
		for section := range strings.FieldsSeq(sections) {
			require.True(t, found[section], "%s needs the anchor %s", page, section)
		}
	}
}

// TestLinks follows the links between the pages, and to the pages from all other text files: comments and
// messages in the code, alerts, units, configurations and scripts.
func TestLinks(t *testing.T) {
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	pages := make(map[string]map[string]bool) // the anchors of each page that was read
	requireTarget := func(from, dir, link string) {
		name, anchor, _ := strings.Cut(link, "#")
		to := filepath.Join(dir, name)
		if name == "" {
			to = from
		}
		if _, err := os.Stat(to); err != nil {
			t.Errorf("%s links to %s, which does not exist", strings.TrimPrefix(from, root+"/"), link)
			return
		}
		if pages[to] == nil {
			pages[to] = anchors(t, to)
		}
		if anchor != "" && !pages[to][anchor] {
			t.Errorf("%s links to %s, which is no section", strings.TrimPrefix(from, root+"/"), link)
		}
	}
	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if n := d.Name(); path != root && (n == ".git" || slices.Contains(foreign, n)) {
				return filepath.SkipDir
			}
			return nil
		}
		if !d.Type().IsRegular() {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if !strings.HasSuffix(path, ".md") {
			for _, cited := range citedPage.FindAllString(string(text), -1) {
				requireTarget(path, root, cited)
			}
			return nil
		}
		for _, link := range pageLink.FindAllStringSubmatch(fenced.ReplaceAllString(string(text), ""), -1) {
			if !strings.Contains(link[1], "://") {
				requireTarget(path, filepath.Dir(path), link[1])
			}
		}
		return nil
	}))
}

// anchors returns the anchors that GitHub creates for a page's headings, and those that the page defines.
func anchors(t *testing.T, path string) map[string]bool {
	all := make(map[string]bool)
	if !strings.HasSuffix(path, ".md") {
		return all
	}
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	for _, h := range pageHeading.FindAllStringSubmatch(fenced.ReplaceAllString(string(text), ""), -1) {
		plain := notInAnchors.ReplaceAllString(strings.ToLower(h[1]), "")
		all[strings.ReplaceAll(plain, " ", "-")] = true
	}
	for _, a := range pageAnchor.FindAllStringSubmatch(string(text), -1) {
		all[a[1]] = true
	}
	return all
}

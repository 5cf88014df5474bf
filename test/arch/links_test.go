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

// TestReleasedLinksStillWork follows the links in the files that users have installed from a release. An
// anchor that merely exists is not enough: the reader must arrive at the section about the link's topic.
func TestReleasedLinksStillWork(t *testing.T) {
	list, err := os.ReadFile("testdata/released-links.txt")
	require.NoError(t, err)
	for line := range strings.Lines(string(list)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		link, topic, _ := strings.Cut(strings.TrimSpace(line), " ")
		require.NotEmpty(t, topic, link)
		if !strings.Contains(textAt(t, "../../"+link), topic) {
			t.Errorf("%s must lead to a section that mentions %q", link, topic)
		}
	}
}

// textAt returns the page or the section that a link leads to, or "" if the page has no such section. It
// follows a pointer, which is an anchor with a link directly behind it.
func textAt(t *testing.T, link string) string {
	page, anchor, _ := strings.Cut(link, "#")
	source, err := os.ReadFile(page)
	require.NoError(t, err)
	text := fenced.ReplaceAllString(string(source), "")
	if anchor == "" {
		return text
	}
	if _, pointer, found := strings.Cut(text, `<a id="`+anchor+`"></a>[`); found {
		return textAt(t, filepath.Join(filepath.Dir(page), pageLink.FindStringSubmatch(pointer)[1]))
	}
	for _, heading := range pageHeading.FindAllStringSubmatchIndex(text, -1) {
		if anchorOf(text[heading[2]:heading[3]]) == anchor {
			section, _, _ := strings.Cut(text[heading[1]:], "\n## ")
			return section
		}
	}
	return ""
}

func anchorOf(heading string) string {
	return strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

// TestContentsListEachPageOnce covers the pages in the manual's folders. Those beside the contents only keep
// released links alive.
func TestContentsListEachPageOnce(t *testing.T) {
	contents, err := os.ReadFile("../../docs/README.md")
	require.NoError(t, err)
	listed := make(map[string]int)
	for _, link := range pageLink.FindAllStringSubmatch(string(contents), -1) {
		page, _, _ := strings.Cut(link[1], "#")
		listed[page]++
	}
	pages, err := fs.Glob(os.DirFS("../../docs"), "*/*.md")
	require.NoError(t, err)
	require.NotEmpty(t, pages)
	for _, page := range pages {
		if listed[page] != 1 {
			t.Errorf("docs/README.md must list %s once, not %d times", page, listed[page])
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
		all[anchorOf(h[1])] = true
	}
	for _, a := range pageAnchor.FindAllStringSubmatch(string(text), -1) {
		all[a[1]] = true
	}
	return all
}

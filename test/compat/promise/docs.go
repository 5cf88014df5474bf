package promise

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// removedHeading begins the part of a release's section in the changelog that lists its breaks.
const removedHeading = "**Removed**"

var (
	codeSpan       = regexp.MustCompile("`[^`]+`")
	removedCommand = regexp.MustCompile("(?m)^- `(shoal [^`]+)`")
	// A name may contain dots and hyphens, as --kv.config does, or be a part of such a word, as in DB.Get.
	wholeWord, wordPart = regexp.MustCompile(`[\w.-]*\w`), regexp.MustCompile(`[\w-]+`)
)

// repository returns the files of the nearest directory that has a changelog.
func repository(t testing.TB) fs.FS {
	for dir := "."; len(dir) < 100; dir += "/.." {
		if _, err := os.Stat(dir + "/CHANGELOG.md"); err == nil {
			return os.DirFS(dir)
		}
	}
	t.Fatal("no directory above the test has a CHANGELOG.md")
	return nil
}

// removals returns the words in backquotes below removedHeading in the changelog's newest section, and the
// commands with which its bullets begin.
func removals(changelog []byte) (names map[string]bool, commands []string) {
	_, newest, _ := strings.Cut(string(changelog), "\n## ")
	newest, _, _ = strings.Cut(newest, "\n## ")
	_, removed, _ := strings.Cut(newest, removedHeading)
	removed, _, _ = strings.Cut(removed, "\n**")
	for _, match := range removedCommand.FindAllStringSubmatch(removed, -1) {
		commands = append(commands, match[1])
	}
	return wordsOf(strings.Join(codeSpan.FindAllString(removed, -1), " ")), commands
}

// shownNames returns the words of the user docs: the README, and the manual without its pages for developers.
func shownNames(t testing.TB) map[string]bool {
	root := repository(t)
	pages, err := fs.Glob(root, "docs/*/*.md")
	require.NoError(t, err)
	var text strings.Builder
	for _, page := range append(pages, "README.md") {
		if !strings.HasPrefix(page, "docs/internals/") {
			content, err := fs.ReadFile(root, page)
			require.NoError(t, err)
			text.Write(content)
		}
	}
	return wordsOf(text.String())
}

func wordsOf(text string) map[string]bool {
	return setOf(append(wholeWord.FindAllString(text, -1), wordPart.FindAllString(text, -1)...))
}

package dashboard

import (
	"embed"
	"io/fs"
	"net/http"
	"regexp"
	"sync"
)

//go:embed page
var pageFiles embed.FS

// include matches a line of page/index.html that stands for another file of that folder.
var include = regexp.MustCompile(`/\* include (\S+) \*/`)

// page returns the page as one document. With separate requests for its scripts, a browser could get them
// from schedulers of different releases during an upgrade.
var page = sync.OnceValue(func() []byte {
	read := func(name string) []byte {
		content, err := fs.ReadFile(pageFiles, "page/"+name)
		if err != nil {
			panic(err) // the files are part of the binary
		}
		return content
	}
	return include.ReplaceAllFunc(read("index.html"), func(line []byte) []byte {
		return read(string(include.FindSubmatch(line)[1]))
	})
})

// policy allows only what the page needs.
const policy = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'; " +
	"img-src data:; base-uri 'none'; form-action 'none'"

func servePage(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", policy)
	w.Header().Set("Cache-Control", "no-cache")
	_, _ = w.Write(page()) // the client may have disconnected
}

// Package ui holds the files of a node's web page. They are embedded in the program, and the page
// loads nothing from elsewhere.
//
// The scripts are ES modules, which browsers run as they are. app.js starts the page and shows one of
// the views cluster.js, events.js, meters.js and consumers.js. The first lines of each module describe
// its job.
package ui

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"path"
	"sync"
)

//go:embed *.html *.css *.js *.svg
var embedded embed.FS

// Index is the name of the page itself, which loads the other files.
const Index = "index.html"

// File is a file as a browser gets it.
type File struct {
	ContentType string
	// ETag changes whenever Body does. It is weak, because Gzip has the same one.
	ETag string
	Body []byte
	// Gzip is Body, compressed.
	Gzip []byte
}

// Open returns the file with the given name, or nil if there is none.
func Open(name string) *File { return load()[name] }

var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// load reads and compresses the files when the first one is opened.
var load = sync.OnceValue(func() map[string]*File {
	entries, err := embedded.ReadDir(".")
	if err != nil {
		panic(err) // Cannot happen: the files are in the program.
	}
	files := make(map[string]*File, len(entries))
	for _, entry := range entries {
		body, err := embedded.ReadFile(entry.Name())
		if err != nil {
			panic(err)
		}
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		// A bytes.Buffer returns no errors.
		_, _ = w.Write(body)
		_ = w.Close()
		sum := sha256.Sum256(body)
		files[entry.Name()] = &File{
			ContentType: contentTypes[path.Ext(entry.Name())], ETag: fmt.Sprintf(`W/"%x"`, sum[:8]),
			Body: body, Gzip: compressed.Bytes(),
		}
	}
	return files
})

package cli

import (
	"os"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/internal/textfile"
)

// Reloader has a value that comes from small files, and loads it again when their contents change. It is safe for
// concurrent use.
type Reloader[T any] struct {
	load  func() (T, error)
	files []string

	// mu guards the fields below.
	mu    sync.Mutex
	value T
	// texts is what the files contained just before the value was loaded.
	texts []string
}

// NewReloader loads a value from files. It ignores empty names.
func NewReloader[T any](load func() (T, error), files ...string) (_ *Reloader[T], err error) {
	r := &Reloader[T]{load: load, files: slices.DeleteFunc(files, func(file string) bool { return file == "" })}
	if slices.ContainsFunc(r.files, isIrregular) { // A pipe can only be read once.
		r.files = nil
	}
	r.texts = r.read()
	r.value, err = load()
	return r, err
}

func isIrregular(file string) bool {
	info, err := os.Stat(file)
	return err != nil || !info.Mode().IsRegular()
}

// CanChange reports whether [Reloader.Current] may ever return another value.
func (r *Reloader[T]) CanChange() bool { return len(r.files) > 0 }

// Current reads the files, and returns their value. While one of them is missing, empty or invalid, as when
// someone is just copying it, the last value stays.
func (r *Reloader[T]) Current() T {
	r.mu.Lock()
	defer r.mu.Unlock()
	texts := r.read()
	if slices.Equal(texts, r.texts) || slices.Contains(texts, "") {
		return r.value
	}
	if value, err := r.load(); err == nil {
		r.value, r.texts = value, texts
	}
	return r.value
}

// read returns the text of each file, or "" if it can't be read.
func (r *Reloader[T]) read() (texts []string) {
	for _, file := range r.files {
		text, _ := textfile.Read(file)
		texts = append(texts, string(text))
	}
	return texts
}

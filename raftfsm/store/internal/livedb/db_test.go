package livedb

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var key = []byte("key")

func open(t *testing.T) *DB {
	t.Helper()
	db := new(DB)
	var err error
	db.DB, err = pebble.Open("", &pebble.Options{
		FS: vfs.NewMem(), DisableWAL: true, EventListener: &pebble.EventListener{FlushBegin: db.NoteFlushBegin},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.NoError(t, db.Set(key, []byte("old"), pebble.NoSync))
	return db
}

// overtakeWrite starts a write that hides the key until finish is called. Pebble has no hook to pause a writer at that
// point, so this deletes the key instead.
func overtakeWrite(t *testing.T, db *DB) (finish func()) {
	t.Helper()
	resumed := make(chan struct{})
	go func() {
		assert.NoError(t, db.write(func() error {
			assert.NoError(t, db.DB.Delete(key, pebble.NoSync))
			assert.NoError(t, db.Flush())
			<-resumed
			return db.DB.Set(key, []byte("new"), pebble.NoSync)
		}))
	}()
	synctest.Wait()
	return func() {
		close(resumed)
		synctest.Wait()
	}
}

func get(db *DB) string {
	value, closer, err := db.Get(key)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = closer.Close() }()
	return string(value)
}

func first(db *DB) string {
	it, err := db.NewIter(nil)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = it.Close() }()
	it.First()
	return string(it.Value())
}

func TestReadsWaitForAnOvertakenWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := open(t)
		finish := overtakeWrite(t, db)
		values := make(chan string, 2)
		go func() { values <- get(db) }()
		go func() { values <- first(db) }()
		synctest.Wait()
		finish()
		assert.Equal(t, "new", <-values)
		assert.Equal(t, "new", <-values)
	})
}

func TestAPausedReadStartsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := open(t)
		resumed := make(chan struct{})
		go func() {
			value, closer, err := read(db, func() ([]byte, io.Closer, error) {
				<-resumed
				return db.DB.Get(key)
			})
			if assert.NoError(t, err) {
				assert.Equal(t, "new", string(value))
				assert.NoError(t, closer.Close())
			}
		}()
		synctest.Wait()
		finish := overtakeWrite(t, db)
		close(resumed)
		synctest.Wait()
		finish()
	})
}

func TestReadsPassOtherWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := open(t)
		require.NoError(t, db.Flush())
		require.NoError(t, db.write(func() error {
			assert.Equal(t, "old", get(db))
			assert.Equal(t, "old", first(db))
			return nil
		}))
	})
}

func TestAFailureEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := open(t)
		failed := make(chan struct{})
		db.Failed = failed
		db.Failure = func() error { return errors.New("the disk is full") }
		finish := overtakeWrite(t, db)
		defer finish()
		close(failed)
		assert.Equal(t, "the disk is full", get(db))
	})
}

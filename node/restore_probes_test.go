package node

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/node/security"
)

// observedPlace calls beforeGet for each file that is read.
type observedPlace struct {
	place.Place
	beforeGet func()
}

func (p observedPlace) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	p.beforeGet()
	return p.Place.Get(ctx, name)
}

// Otherwise, a startup probe would kill each restore that takes longer than the probe allows.
func TestARestoringNodeIsAliveButNotReady(t *testing.T) {
	t.Parallel()
	to := place.Directory(t.TempDir())
	lost := startAlone(t, aloneWith(t, to))
	publishNew(t, lost, "a")
	awaitCopied(t, lost)
	addr := lost.Addr()
	require.NoError(t, lost.Close())

	// Like Kubernetes, the probe accepts any certificate.
	prober := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	for _, scheme := range []string{"http://", "https://"} {
		statuses := make(map[string]int)
		c := aloneWith(t, observedPlace{to, sync.OnceFunc(func() {
			for _, path := range []string{"/livez", "/healthz", "/readyz", "/events"} {
				if res, err := prober.Get(scheme + addr + path); assert.NoError(t, err) {
					statuses[path] = res.StatusCode
					assert.NoError(t, res.Body.Close())
				}
			}
		})})
		c.HTTPAddr = addr
		if scheme == "https://" {
			c.Security.SecretFile = filepath.Join(t.TempDir(), "secret")
			_, err := security.Create(c.Security.SecretFile)
			require.NoError(t, err)
		}
		require.NoError(t, RestoreIfEmpty(t.Context(), c))
		require.Equal(t, map[string]int{"/livez": 200, "/healthz": 200, "/readyz": 503, "/events": 503}, statuses)
		require.NoError(t, c.checkFree(), "the node needs the port")
	}
}

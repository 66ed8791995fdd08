package membership

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/transport"
)

// A node doesn't found a cluster alone while another cluster is calling it. A call from three
// seconds ago still counts, because a cluster may wait two seconds between its calls.
func TestANodeThatIsCalledFoundsNoClusterAlone(t *testing.T) {
	t.Parallel()
	called := transport.Mistaken{Cluster: uuid.New()}
	c := &Cluster{Mistaken: func() transport.Mistaken { return called }}
	require.Empty(t, c.reasonNotToFoundAlone(), "nobody calls")
	called.At = time.Now().Add(-3 * time.Second)
	require.Contains(t, c.reasonNotToFoundAlone(), called.Cluster.String())
	called.At = time.Now().Add(-time.Minute)
	require.Empty(t, c.reasonNotToFoundAlone())
	c.entering = time.Now()
	require.NotEmpty(t, c.reasonNotToFoundAlone(), "somebody may call yet")
}

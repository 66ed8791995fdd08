package archive

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/internal/resume"
	"github.com/oncelog/oncelog/node/place"
)

// scriptedPlace lets a function respond to Get and Delete.
type scriptedPlace struct {
	place.Place
	respond func(context.Context) (io.Reader, error)
}

func scripted(respond func(context.Context) (io.Reader, error)) *watched {
	return watch(scriptedPlace{respond: respond})
}

func (p scriptedPlace) Get(ctx context.Context, _ string) (io.ReadCloser, error) {
	r, err := p.respond(ctx)
	return io.NopCloser(r), err
}

func (p scriptedPlace) Delete(ctx context.Context, _ string) error {
	_, err := p.respond(ctx)
	return err
}

func TestADownloadResumesWhileItMakesProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const content = "abcdef"
		begun := time.Now()
		from := scripted(func(ctx context.Context) (io.Reader, error) {
			reached := int(time.Since(begun) / (4 * time.Minute))
			if reached >= len(content) {
				return strings.NewReader(content), nil
			}
			if reached == 0 {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return io.MultiReader(strings.NewReader(content[:reached]), iotest.ErrReader(resume.Outage(io.ErrUnexpectedEOF))), nil
		})
		var got bytes.Buffer
		require.NoError(t, from.download(t.Context(), "a", &got))
		require.Equal(t, content, got.String())
	})
}

func TestADownloadGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for failure, limit := range map[error]time.Duration{
			fs.ErrNotExist: 0, fs.ErrPermission: 5 * time.Second, errStalled: 6 * time.Minute,
		} {
			begun := time.Now()
			from := scripted(func(context.Context) (io.Reader, error) { return nil, failure })
			require.ErrorIs(t, from.download(t.Context(), "a", io.Discard), failure)
			require.LessOrEqual(t, time.Since(begun), limit)
		}
	})
}

func TestTheWatchdogWaitsForAPlaceThatRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := scripted(func(ctx context.Context) (io.Reader, error) {
			resume.KeepAlive(ctx, time.Hour)
			<-ctx.Done()
			return nil, ctx.Err()
		})
		begun := time.Now()
		require.ErrorIs(t, p.Delete(t.Context(), "a"), errStalled)
		require.Equal(t, time.Hour+stallTimeout, time.Since(begun))
	})
}

func TestANewMountWorksWhileTheCallsOnTheOldOneHang(t *testing.T) {
	for outage, want := range map[time.Duration]error{24 * time.Hour: nil, 72 * time.Hour: errBlocked} {
		synctest.Test(t, func(t *testing.T) {
			mounted := time.Now().Add(outage)
			p := scripted(func(context.Context) (io.Reader, error) {
				if time.Now().Before(mounted) {
					<-t.Context().Done()
				}
				return nil, nil
			})
			for time.Now().Before(mounted) {
				require.Error(t, p.Delete(t.Context(), "a"))
				time.Sleep(time.Minute)
			}
			time.Sleep(5 * time.Minute)
			for range 2 * maxCalls {
				require.Equal(t, want, p.Delete(t.Context(), "a"))
			}
		})
	}
}

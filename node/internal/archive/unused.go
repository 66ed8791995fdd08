package archive

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/oncelog/oncelog/node/place"
)

var (
	// ErrOccupied means that a place has a log with the cluster's name.
	ErrOccupied = errors.New("the backups already contain a log of this cluster")
	// ErrContinuous means that a place has no such log, but the backups of an older command.
	ErrContinuous = errors.New(`the place has the files of "oncelog backup continuous"`)
)

// continuousFolder has the backup files of "oncelog backup continuous".
const continuousFolder = "backups"

// CheckUnused returns an [ErrOccupied] or an [ErrContinuous] if a new cluster would start in place of a log that
// should be restored.
func CheckUnused(ctx context.Context, p place.Place, clusterName string) error {
	p = watch(p)
	found, err := readCatalog(ctx, p, escapeName(clusterName))
	if err != nil {
		return err
	}
	if slices.ContainsFunc(found, (*folder).isUsed) {
		return ErrOccupied
	}
	return checkNotContinuous(ctx, p)
}

// explainEmpty returns an [ErrNoBackups] with its remedy.
func explainEmpty(ctx context.Context, p place.Place) error {
	// The listing only chooses the remedy, so its failure doesn't matter.
	if err := checkNotContinuous(ctx, p); errors.Is(err, ErrContinuous) {
		return fmt.Errorf("%s: %w; %w, so restore it with that command's --to as --from, such as s3:bucket/oncelog",
			p, ErrNoBackups, err)
	}
	return fmt.Errorf("%s: %w; give exactly the place that is in the nodes' backup-to", p, ErrNoBackups)
}

func checkNotContinuous(ctx context.Context, p place.Place) error {
	isContinuous := false
	err := p.List(ctx, continuousFolder, func(f place.File) {
		// The files of a cluster with the folder's name are one level deeper.
		if path.Dir(f.Name) == continuousFolder && path.Ext(f.Name) == string(kindFull) {
			isContinuous = true
		}
	})
	if err != nil {
		return fmt.Errorf("list %s: %w", p, err)
	}
	if isContinuous {
		return ErrContinuous
	}
	return nil
}

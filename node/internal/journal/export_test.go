package journal

import "context"

// Start and Move are the two halves of Run, so that tests decide when each happens.
func (j *Journal) Start() error {
	_, err := j.start(context.Background())
	return err
}

func (j *Journal) Move() error { return j.move(nil) }

//go:build long

package acceptance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/httpapi/client"
)

// guideMachine follows the help of "backup replay". Only its bucket outlives it.
type guideMachine struct {
	t             *testing.T
	bucket, place string
	disk, url     string
	nodes         []*backgroundCommand
	log           *client.Client
}

func newGuideMachine(t *testing.T, remote string) *guideMachine {
	clitest.RequireRclone(t)
	m := &guideMachine{t: t, bucket: t.TempDir(), disk: t.TempDir()}
	m.place = remotes[remote](t, m.bucket)
	m.start()
	return m
}

func (m *guideMachine) start() {
	m.nodes = []*backgroundCommand{startCommand(m.t, serveArgs(m.disk+"/n1")...)}
	m.url = m.nodes[0].err.Find(m.t, `n1 serves (http://[0-9.:]+);`)
	var err error
	m.log, err = client.New([]string{m.url})
	require.NoError(m.t, err)
	m.t.Cleanup(m.log.Close)
}

func (m *guideMachine) lose() {
	for _, node := range m.nodes {
		node.end()
	}
	require.NoError(m.t, os.RemoveAll(m.disk))
}

// guide returns the help's command "oncelog backup NAME" for this machine.
func (m *guideMachine) guide(name string) (command string) {
	here := strings.NewReplacer("s3:bucket/oncelog", m.place, "/var/lib/oncelog", m.disk)
	found := regexp.MustCompile(`backup ` + name + ` --from s3:.*`).FindString(good(m.t, "", "backup", "replay", "--help"))
	require.NotEmpty(m.t, found)
	return here.Replace(found)
}

// restore loses the machine, and starts a new one from a backup.
func (m *guideMachine) restore(backup ...string) {
	m.lose()
	good(m.t, "", append(strings.Fields(m.guide("restore")), backup...)...)
	m.start()
}

func (m *guideMachine) args(line string) []string {
	return append(strings.Fields(line), "--targets", m.url, "--timeout", "1m")
}

func (m *guideMachine) run(line string) string { return good(m.t, "", m.args(line)...) }

// fail runs a command that must fail, and returns its message.
func (m *guideMachine) fail(line string) string {
	f := do(m.t, "", m.args(line)...)
	require.Equal(m.t, cli.ExitFailed, f.status, f.out)
	return f.err
}

func (m *guideMachine) events() string { return withoutProcessedAt(m.run("events --output json")) }

func (m *guideMachine) files(pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(m.bucket, pattern))
	return paths
}

func (m *guideMachine) serveRequest(ctx context.Context) error {
	e, _ := oncelog.NewEvent("usage", `{"customer":"acme","usd":7}`)
	e.Limits = oncelog.Limits{"wallet": "0"}
	_, err := m.log.Hold(ctx, oncelog.Hold{Event: e, Holder: "shop"})
	e.Limits, e.Payload = nil, []byte(`{"customer":"acme","usd":3,"note":"<é\u00e9>"}`)
	if errors.Is(err, oncelog.ErrOverLimit) {
		e.Topic, e.Payload = "grant", []byte(`{"customer":"acme","usd":50,"expires":"never"}`)
	} else if err != nil {
		return err
	}
	_, err = m.log.Publish(ctx, e)
	return err
}

func TestReplaysSurviveTwoLosses(t *testing.T) {
	t.Parallel()
	m := newGuideMachine(t, "s3")
	var exported, totals string
	requireAllIsBack := func() {
		require.Regexp(t, `Published [1-9]`, m.run(m.guide("replay")))
		require.Equal(t, exported, m.events())
		require.Equal(t, totals, m.run("aggregate --sum usd --by topic --output csv"))
		uses, grants := strings.Count(exported, `"usage"`), strings.Count(exported, `"grant"`)
		require.Contains(t, m.run("meter show wallet --output csv"),
			fmt.Sprintf("acme,%d,%d,%d,%[3]d", uses, 3*uses, 50*grants-3*uses))
	}
	m.run("meter create wallet --topic usage --sum usd --by customer --grants grant")
	for loss := range 2 {
		if loss > 0 {
			m.export("--replayed")
		}
		m.backUp()
		for range 2 {
			for range 10 {
				require.NoError(t, m.serveRequest(t.Context()))
			}
			m.export()
		}
		require.NoError(t, m.serveRequest(t.Context())) // so at least one event is lost

		exported = withoutProcessedAt(exportedText(t, m.bucket+"/events"))
		require.True(t, strings.HasPrefix(m.events(), exported), "the bucket has each event once")
		totals = m.run(fmt.Sprint("aggregate --sum usd --by topic --output csv --before ", strings.Count(exported, "\n")+1))
		m.restore()
		requireAllIsBack()
		t.Logf("loss %d: %d events are back from %d files", loss+1, strings.Count(exported, "\n"), len(m.files("events/*.gz")))
	}
	// The first log's backup still works, with the files of both logs.
	m.restore(filepath.Base(m.files("backups/*.backup")[0]))
	requireAllIsBack()
}

func TestAReplayBringsBackUsageThatWasSkipped(t *testing.T) {
	t.Parallel()
	m := newGuideMachine(t, "s3")
	m.run(createWallet)
	m.backUp()
	apiUser{t, m.url}.publish(200, "usage", "shipped", `{"customer":"acme","usd":"2,50"}`, "Prefer: handling=lenient")
	m.export()
	stored := m.events()
	m.restore()
	require.Contains(t, m.run(m.guide("replay")), "Published 1 event")
	require.Equal(t, stored, m.events())
}

// publish stores an event for each event_id.
func (m *guideMachine) publish(ids ...int) {
	for _, id := range ids {
		m.run(fmt.Sprintf(`publish --topic usage --event-id e%d {"n":%[1]d}`, id))
	}
}

// export and backUp write the files of "oncelog backup continuous", which ran the same two steps.
func (m *guideMachine) export(flags ...string) {
	m.run("export --dir " + m.disk + "/continuous/events --move-to " + m.bucket + "/events " + strings.Join(flags, " "))
}

func (m *guideMachine) backUp() {
	m.run("backup nightly --dir " + m.disk + "/continuous/backups --copy-to " + m.bucket + "/backups")
}

func TestAReplayPassesOverNothing(t *testing.T) {
	t.Parallel()
	m := newGuideMachine(t, "sftp")
	m.publish(1)
	m.backUp()
	for _, ids := range [][]int{{2}, {3, 4}, {5}} {
		m.publish(ids...)
		m.export()
	}
	m.publish(6)
	m.run("erase 6 --yes")
	m.export()
	m.publish(7)
	m.export()
	m.restore()
	replay, file := m.guide("replay"), m.files("events/*3.jsonl.gz")[0]

	intact, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, intact[:len(intact)-1], 0o600))
	require.Contains(t, m.fail(replay+" --accept-gap"), "03.jsonl.gz is cut off or corrupted")
	require.NoError(t, os.Remove(file))
	require.Regexp(t, `positions 3 to 4: 0+3.jsonl.gz is missing\n  position 6: not in 0+6.jsonl.gz`, m.fail(replay))
	require.Equal(t, 1, strings.Count(m.events(), "\n"), "nothing was published")
	require.NoError(t, os.WriteFile(file, intact, 0o600))

	good(t, `{"properties":{"n":{"not":{"const":4}}}}`, m.args("schema set usage -")...)
	require.Regexp(t, `(?s)03.jsonl.gz: the event at position 4 \(topic "usage", event_id "e4"\) was rejected.*--skip 4`,
		m.fail(replay+" --accept-gap"))
	f := do(t, "", m.args(replay+" --accept-gap --skip 4")...)
	require.Contains(t, f.err, "published 4 of 4 files")
	require.Contains(t, f.out, "3 events after position 2. The log ends at position 7.\nTotals and balances lack 2 events")
	var again struct{ Events, Position int }
	require.NoError(t, json.Unmarshal([]byte(m.run(replay+" --output json")), &again))
	require.Equal(t, struct{ Events, Position int }{0, 7}, again)
	stats, err := m.log.Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	require.Zero(t, stats.Duplicates, "no run has published what the log already had")

	m.restore()
	m.publish(99)
	require.Contains(t, m.fail(replay+" --accept-gap"), "the log has another event at position 2")
	early := filepath.Join(t.TempDir(), "early.jsonl")
	require.NoError(t, os.WriteFile(early, []byte(m.run("events --output json")), 0o600))
	m.restore()
	m.run(replay + " --accept-gap")
	m.run("publish " + early)
	require.Contains(t, m.run("events --after 7"), "e99")
}

// Either no event was ever exported, or the bucket has expired all files.
func TestAPlaceWithBackupsButNoFiles(t *testing.T) {
	t.Parallel()
	m := newGuideMachine(t, "disk")
	m.publish(1)
	m.backUp()
	m.lose()
	m.start() // without a restore, by mistake
	require.Contains(t, m.fail(m.guide("replay")), "the node's log doesn't come from a backup")

	m.restore()
	require.Contains(t, m.fail(m.guide("replay")+"/typo"), "check --from")
	m.run("meter create calls --topic call")
	m.run("meter thresholds calls --notices billing --total 1")
	m.run(captured(t, `run "oncelog (meter thresholds .*?)"`, m.fail(m.guide("replay")))[0])
	require.Equal(t, "Published 0 events after position 1. The log ends at position 1.\n", m.run(m.guide("replay")))
}

func TestABackupThatIsNewerThanTheLastExport(t *testing.T) {
	t.Parallel()
	m := newGuideMachine(t, "disk")
	m.publish(1)
	m.export()
	m.publish(2)
	m.backUp()

	backups := m.files("backups/*")

	m.lose()
	require.NoError(t, os.WriteFile(m.bucket+"/backups/2999-01-01T040000Z.backup", []byte("cut off"), 0o600))
	require.Regexp(t, `(?s)2999-01-01T040000Z.backup: .*the name of an older backup`, do(t, "", strings.Fields(m.guide("restore"))...).err)
	m.restore(filepath.Base(backups[0]))
	require.Contains(t, m.run(m.guide("replay")), "Published 0 events after position 2.")
	m.export("--replayed")
	require.Equal(t, m.events(), withoutProcessedAt(exportedText(t, m.bucket+"/events")))
}

func TestANewBackupCoversWhatRetentionRemovedTooEarly(t *testing.T) {
	t.Parallel()
	m := newGuideMachine(t, "disk")
	m.publish(1)
	m.export()
	m.backUp()
	m.publish(2, 3)
	m.run("retention set usage --max-events 1 --yes")
	await(t, cli.ExitFailed, "retention", m.args("get 2")...)
	m.export("--accept-gap")
	m.backUp()

	m.restore()
	require.Contains(t, m.run(m.guide("replay")), "The log ends at position 3.")
	m.restore(filepath.Base(m.files("backups/*.backup")[0]))
	require.Contains(t, m.fail(m.guide("replay")), "position 2: not in")
}

func TestOtherExportsContinueAfterAReplay(t *testing.T) {
	t.Parallel()
	m, lake := newGuideMachine(t, "disk"), t.TempDir()
	hourly := "export --topic usage --dir " + lake
	m.publish(1)
	m.backUp()
	m.publish(2)
	m.export()
	m.run(hourly)
	m.restore()
	require.Contains(t, m.fail(hourly+" --replayed"), "the log doesn't have the last event")
	m.run(m.guide("replay"))
	m.publish(3)
	require.Contains(t, m.fail(hourly), "run once with --replayed")
	m.run(hourly + " --replayed")
	m.run(hourly)
	require.Equal(t, m.events(), withoutProcessedAt(exportedText(t, lake)))
}

func TestAReplayNoticesAnEarlyEventThatWasErased(t *testing.T) {
	t.Parallel()
	m := newGuideMachine(t, "disk")
	m.publish(1)
	m.backUp()
	m.publish(2, 3)
	m.export()
	m.restore()
	m.publish(99)
	m.run("erase 1 2 --yes") // position 1 comes from the backup, so it's beyond doubt
	require.Regexp(t, `position 2 .*erased.*--skip 2`, m.fail(m.guide("replay")))
	require.Contains(t, m.run(m.guide("replay")+" --skip 2"), "Published 1 event after position 2.")
}

func TestAFinishedReplayCanBeRepeatedAfterAnErasure(t *testing.T) {
	t.Parallel()
	m := newGuideMachine(t, "disk")
	m.publish(1)
	m.backUp()
	m.publish(2, 3)
	m.export()
	m.restore()
	m.run(m.guide("replay"))
	m.run("erase 2 --yes")
	require.Contains(t, m.run(m.guide("replay")), "Published 0 events after position 3.")

	m.restore()
	m.publish(3, 2)
	m.run("erase 2 3 --yes")
	require.Contains(t, m.fail(m.guide("replay")), "--skip 2", "the keys have other positions")
}

func TestAReplaySaysWhereReadersContinue(t *testing.T) {
	t.Parallel()
	m := newGuideMachine(t, "disk")
	m.publish(1)
	m.backUp()
	m.publish(2)
	m.export()
	m.restore()
	for range 2 { // the second run must not send readers past a new event
		said := do(t, "", m.args(m.guide("replay"))...).err
		found := regexp.MustCompile(`after=2&log=(\S+)`).FindStringSubmatch(said)
		require.NotNil(t, found, said)
		m.publish(99)
		require.Contains(t, m.run("events --after 2 --log "+found[1]), "e99")
	}
}

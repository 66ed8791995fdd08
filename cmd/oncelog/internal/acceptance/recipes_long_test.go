//go:build long

package acceptance

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// A seek repeats the labels from midnight in Berlin on, and each customer gets one email.
func TestTheRecipeForRepeatingJobs(t *testing.T) {
	t.Parallel()
	r := startRecipe(t, "Run yesterday's jobs again")
	commands := r.blocks("sh", 2)
	job, seek := commands[0], commands[1]
	r.saveProgram("ship-order", job)
	r.saveProgram("send-mail", "#!/bin/sh\njq -r .event_id >>mails\n")
	r.saveProgram("write-label", "#!/bin/sh\n[ $ONCELOG_EVENT_ID != dead ] && echo wrong >$ONCELOG_EVENT_ID.label\n")
	r.publish("order", "earlier", "2026-11-30T23:59:59+01:00", `{}`)
	r.publish("order", "midnight", "2026-12-01T00:00:00+01:00", `{}`)
	r.publish("order", "late", "2026-11-29T12:00:00+01:00", `{}`)
	r.publish("order", "dead", "2026-12-01T12:00:00+01:00", `{}`)
	r.publish("order", "today", "2026-12-02T08:00:00+01:00", `{}`)
	runJobs := func(deadLetters int) {
		stop := r.start("oncelog consume shipping --topic order --attempts 1 -- ./ship-order")
		defer stop()
		done := fmt.Sprintf(`"lag":0,.*"dead":%d,`, deadLetters)
		await(t, cli.ExitGood, done, "consumers", "show", "shipping", "--output=json", "--targets", r.url)
	}
	runJobs(1)
	require.ElementsMatch(t, []string{"earlier", "midnight", "late", "today"}, strings.Fields(r.read("mails")))

	for _, fix := range []string{"first fix", "second fix"} {
		r.saveProgram("write-label", "#!/bin/sh\necho "+fix+" >$(jq -r .event_id).label\n")
		r.good(seek)
		runJobs(0)
		require.Equal(t, "wrong\n", r.read("earlier.label"))
		for _, order := range []string{"midnight", "late", "dead", "today"} {
			require.Equal(t, fix+"\n", r.read(order+".label"), order)
		}
		require.ElementsMatch(t, []string{"earlier", "midnight", "late", "dead", "today"}, strings.Fields(r.read("mails")))
	}

	// A job that can't read the record must not take that for a missing record.
	mails := r.read("mails")
	failed := r.run(`echo '{"event_id": "today"}' | ONCELOG_EVENT_ID=today ONCELOG_TARGETS=` + rejectingServer(t) + " ./ship-order")
	require.NotZero(t, failed.status)
	require.Equal(t, mails, r.read("mails"))
}

func TestTheRecipeForAnOrdersHistory(t *testing.T) {
	t.Parallel()
	r := startRecipe(t, "Show the history of one order")
	commands, shown := r.blocks("sh", 1)[0], r.blocks("text", 1)[0]
	requirePrinted(t, r.dir, r.environment, commands, shown)

	_, query, _ := strings.Cut(commands, "\nEND\n")
	_, history, _ := strings.Cut(shown, "\n")
	r.publish("order.created", "A170", "2026-12-01T10:00Z", `{"order_id": "A170", "replaces": "A17"}`)
	r.publish("order.created", "12000", "2026-12-01T10:00Z", `{"order_id": 12000}`)
	r.publish("quote", "A17", "2026-12-01T10:00Z", `{"order_id": "A17"}`)
	require.Equal(t, history, r.good(query))
	require.Contains(t, r.good(strings.Replace(query, "A17", "12000", 1)), `{"order_id":12000}`)
	require.Empty(t, r.good(strings.Replace(query, "A17", "12e3", 1)))
}

// Whatever goes wrong with a download, later runs end with each row stored once, and whole.
func TestTheRecipeForADailyDownload(t *testing.T) {
	t.Parallel()
	r := startRecipe(t, "Load a provider's daily download")
	c := startCarrier(t)
	r.saveProgram("load-scans", replaced(t, r.blocks("sh", 1)[0], "https://carrier.example.com", c.url))
	crontab := r.blocks("crontab", 1)[0]
	scans := func() []string {
		return strings.Fields(r.good(`oncelog events --topic scan --output json | jq -r '"\(.event_id),\(.timestamp),\(.payload.status)"'`))
	}
	stored := []string{"s22,2026-10-22T10:00:00Z,sent", "s25,2026-10-25T11:00:00Z,sent", "s26,2026-10-26T11:00:00Z,sent"}

	r.setDate("2026-10-27T05:45:00Z") // two days after the clocks went back
	c.offer("2026-10-19", "s19,2026-10-19 12:00,too old\n")
	c.offer("2026-10-21", "")
	c.offer("2026-10-22", "s22,2026-10-22 12:00,sent\n")
	c.offerBroken("2026-10-23", "s23,2026-10-23 12:00,sent\n", 100)
	c.offer("2026-10-24", "s24,2026-10-24 12:00,sent\nt24,noon,sent\n")
	c.offer("2026-10-25", "s25,2026-10-25 12:00,sent\n")
	c.offer("2026-10-26", "s26,2026-10-26 12:00,sent\nt26,2026-10-26 13:00,deliv")
	require.Contains(t, r.cron(crontab).out, "404", "October 20 is missing, so cron sends the log")
	require.ElementsMatch(t, stored, scans())

	c.offer("2026-10-20", "s20,2026-10-20 12:00,sent\n")
	c.offer("2026-10-23", "s23,2026-10-23 12:00,sent\n")
	c.offer("2026-10-24", "s24,2026-10-24 12:00,sent\n")
	c.offer("2026-10-26", "s26,2026-10-26 12:00,sent\nt26,2026-10-26 13:00,delivered\n")
	require.Equal(t, result{}, r.cron(crontab))
	stored = append(stored, "s20,2026-10-20T10:00:00Z,sent", "s23,2026-10-23T10:00:00Z,sent",
		"s24,2026-10-24T10:00:00Z,sent", "t26,2026-10-26T12:00:00Z,delivered")
	require.ElementsMatch(t, stored, scans())

	r.setDate("2026-10-29T05:45:00Z") // after a missed run
	c.offer("2026-10-22", "s22,2026-10-22 12:00,lost\n")
	c.offer("2026-10-27", "s27,2026-10-27 12:00,sent\n")
	c.offer("2026-10-28", "s28,2026-10-28 12:00,sent\n")
	changed := r.run("./load-scans")
	require.Equal(t, 1, changed.status)
	require.Contains(t, changed.err, "conflicts 1")
	stored = append(stored, "s27,2026-10-27T11:00:00Z,sent", "s28,2026-10-28T11:00:00Z,sent")
	require.ElementsMatch(t, stored, scans())
}

const reportRecipe = "Write a daily CSV report from cron"

// The program reads "today" from the real clock, so this test must pass even if midnight falls into it.
func TestTheRecipeForADailyReport(t *testing.T) {
	t.Parallel()
	r := startRecipe(t, reportRecipe)
	r.saveProgram("write-report", r.blocks("sh", 1)[0])
	crontab := r.blocks("crontab", 1)[0]
	r.setDate("2026-11-30T23:30:00Z") // which only names the file
	const name = "reports/orders-2026-12-01.csv"
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	daysAgo := func(days int) string {
		year, month, day := time.Now().In(berlin).Date()
		return time.Date(year, month, day-days, 0, 0, 0, 0, berlin).Format(time.RFC3339)
	}

	quietDay, busyDay, longAgo, yesterday := daysAgo(4), daysAgo(3), daysAgo(27), daysAgo(1)
	r.publish("order.created", "A1", longAgo, `{"total": 1}`)
	r.publish("order.created", "A2", busyDay, `{"total": 0.1}`)
	require.Equal(t, result{}, r.cron(crontab))
	rows := strings.Fields(r.read(name))
	require.Subset(t, rows, []string{"window,count,sum(total)", longAgo + ",1,1", quietDay + ",0,0", busyDay + ",1,0.1"})
	require.Contains(t, []string{yesterday + ",0,0", daysAgo(1) + ",0,0"}, rows[len(rows)-1])

	r.publish("order.created", "late", busyDay, `{"total": 0.2}`)
	require.Equal(t, result{}, r.cron(crontab))
	report := r.read(name)
	require.Contains(t, strings.Fields(report), busyDay+",2,0.3")

	r.publish("order.created", "malformed", busyDay, `{"total": "five"}`)
	failed := r.cron(crontab)
	require.NotZero(t, failed.status)
	require.Contains(t, failed.err, "isn't a number")
	require.Equal(t, report, r.read(name))
	require.Equal(t, name+"\n", r.good("ls reports/*"))
}

func TestTheDailyReportHasADayOf25Hours(t *testing.T) {
	t.Parallel()
	r := startRecipe(t, reportRecipe)
	r.saveProgram("write-report", replaced(t, r.blocks("sh", 1)[0], "--since last-month --until today", "--since 2026-10-24 --until 2026-10-27"))
	r.setDate("2026-10-27T05:15:00Z")
	r.publish("order.created", "first", "2026-10-25T00:00:00+02:00", `{"total": 1}`)
	r.publish("order.created", "last", "2026-10-25T23:59:59+01:00", `{"total": 2}`)
	r.publish("order.created", "next", "2026-10-26T00:00:00+01:00", `{"total": 4}`)
	r.good("./write-report")
	require.Equal(t, []string{
		"window,count,sum(total)", "2026-10-24T00:00:00+02:00,0,0", "2026-10-25T00:00:00+02:00,2,3", "2026-10-26T00:00:00+01:00,1,4",
	}, strings.Fields(r.read("reports/orders-2026-10-27.csv")))
}

// At each step, the readers that still run find their field in every event.
func TestTheRecipeForRenamingAField(t *testing.T) {
	t.Parallel()
	r := startRecipe(t, "Rename a field while old readers run")
	commands := r.blocks("sh", 5)
	requireOld, listOldPublishers, newReader, requireNew, sums := commands[0], commands[1], commands[2], commands[3], commands[4]
	const events = "oncelog events --topic pick --output json | "
	pick := func(source, payload string) result {
		return r.run(fmt.Sprintf("oncelog publish --topic pick --source %s '%s'", source, payload))
	}

	require.Zero(t, pick("scanner", `{"qty": 1}`).status)
	r.good(requireOld)
	require.Contains(t, pick("app", `{"quantity": 2}`).err, "/payload/qty is required")
	require.Zero(t, pick("app", `{"qty": 2, "quantity": 2}`).status)
	require.Equal(t, []string{"source", "count", "scanner", "1"}, strings.Fields(r.good(listOldPublishers)))
	require.Equal(t, "1\n2\n", r.good(events+"jq .payload.qty"))

	require.Contains(t, r.run(requireNew).err, "To confirm, add --yes")
	r.good(strings.TrimSpace(requireNew) + " --yes")
	require.Contains(t, pick("scanner", `{"qty": 4}`).err, "/payload/quantity is required")
	require.Zero(t, pick("app", `{"quantity": 4}`).status)
	require.Equal(t, "1\n2\n4\n", r.good(events+newReader))
	require.Equal(t, strings.Fields("count sum(quantity) 2 6 count sum(qty) 1 1"), strings.Fields(r.good(sums)))
}

// recipe is a section of the manual, with an empty node and a directory to try it in.
type recipe struct {
	t           *testing.T
	text        string
	url         string
	dir         string
	environment []string // has the directory's bin first in PATH
}

func startRecipe(t *testing.T, heading string) *recipe {
	t.Helper()
	return startSection(t, "recipes.md", heading)
}

func startSection(t *testing.T, page, heading string) *recipe {
	t.Helper()
	testenv.SkipShort(t)
	_, text, found := strings.Cut(pageOfManual(t, page), "\n## "+heading+"\n")
	require.True(t, found, heading)
	text, _, _ = strings.Cut(text, "\n## ")
	r := &recipe{t: t, text: text, url: clustertest.Start(t, clustertest.WithNodes(1)).URLs()[0], dir: t.TempDir()}

	bin := filepath.Join(r.dir, "bin")
	program, err := os.Executable()
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(bin, 0o700))
	require.NoError(t, os.Symlink(program, filepath.Join(bin, "oncelog")))
	r.environment = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "ONCELOG_TARGETS="+r.url)
	return r
}

// blocks returns the code blocks in a language. Their number is fixed, so that none stays untested.
func (r *recipe) blocks(language string, count int) (blocks []string) {
	r.t.Helper()
	for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(r.text, -1) {
		blocks = append(blocks, block[1])
	}
	require.Len(r.t, blocks, count)
	return blocks
}

// saveProgram lets a shell write the file. If this process had it open, a parallel test's child could
// inherit it, and running the program would fail with "text file busy".
func (r *recipe) saveProgram(name, text string) {
	r.t.Helper()
	r.good(fmt.Sprintf("cat >%[1]s <<'PROGRAM'\n%[2]sPROGRAM\nchmod +x %[1]s", name, text))
}

// setDate replaces date with a stopped clock. It only knows two formats, and no options, because
// those differ between GNU and BSD.
func (r *recipe) setDate(timestamp string) {
	r.t.Helper()
	now, err := time.Parse(time.RFC3339, timestamp)
	require.NoError(r.t, err)
	r.saveProgram("bin/date", fmt.Sprintf(`#!/bin/sh
case "$*" in
+%%s) echo %[1]d ;;
+%%F) jq -nr '%[1]d | strflocaltime("%%F")' ;;
*) exit 1 ;;
esac
`, now.Unix()))
}

func (r *recipe) read(name string) string {
	r.t.Helper()
	text, err := os.ReadFile(filepath.Join(r.dir, name))
	require.NoError(r.t, err)
	return string(text)
}

func (r *recipe) publish(topic, eventID, timestamp, payload string) {
	r.t.Helper()
	good(r.t, "", "publish", "--timeout=1m", "--targets", r.url, "--topic", topic, "--event-id", eventID, "--timestamp", timestamp, payload)
}

func (r *recipe) shell(commands string) *exec.Cmd {
	cmd := exec.CommandContext(r.t.Context(), "sh", "-c", commands)
	cmd.Dir, cmd.Env = r.dir, r.environment
	return cmd
}

// start runs a command in the background. stop sends it SIGTERM, and waits until it has exited.
func (r *recipe) start(command string) (stop func()) {
	r.t.Helper()
	cmd := r.shell("exec " + command)
	cmd.Stderr = r.t.Output()
	require.NoError(r.t, cmd.Start())
	return func() {
		require.NoError(r.t, cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(r.t, cmd.Wait())
	}
}

func (r *recipe) run(commands string) result {
	r.t.Helper()
	return resultOfProcess(r.t, r.shell(commands))
}

// good runs commands that must succeed, and returns their output.
func (r *recipe) good(commands string) string {
	r.t.Helper()
	f := r.run(commands)
	require.Zero(r.t, f.status, "%s\n%s\n%s", commands, f.out, f.err)
	return f.out
}

var cronJob = regexp.MustCompile(`(?m)^\d+ \d+ \* \* \* ([^%\n]*)`)

// cron runs a crontab's daily job as cron does: from another directory, and only up to the first %.
func (r *recipe) cron(crontab string) result {
	r.t.Helper()
	job := cronJob.FindStringSubmatch(crontab)
	require.NotNil(r.t, job, crontab)
	cmd := r.shell(replaced(r.t, job[1], "/srv/shop", r.dir))
	cmd.Dir = r.t.TempDir()
	return resultOfProcess(r.t, cmd)
}

func resultOfProcess(t *testing.T, cmd *exec.Cmd) result {
	t.Helper()
	var out, messages strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &messages
	require.NoError(t, cmd.Start())
	_ = cmd.Wait() // the result has the exit status
	return result{cmd.ProcessState.ExitCode(), out.String(), messages.String()}
}

// replaced replaces a part that the text must have.
func replaced(t *testing.T, text, old, by string) string {
	t.Helper()
	require.Contains(t, text, old)
	return strings.Replace(text, old, by, 1)
}

// rejectingServer returns the URL of a server that fails each request, so that clients don't retry.
func rejectingServer(t *testing.T) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// carrier serves a file of parcel scans for each day.
type carrier struct {
	url   string
	mu    sync.Mutex           // guards files
	files map[string]scansFile // by path
}

type scansFile struct {
	text      string
	lostBytes int // the connection breaks before these
}

func startCarrier(t *testing.T) *carrier {
	t.Helper()
	c := &carrier{files: make(map[string]scansFile)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		file, found := c.files[r.URL.Path]
		c.mu.Unlock()
		if !found {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(file.text)+file.lostBytes))
		_, _ = io.WriteString(w, file.text)
	}))
	t.Cleanup(server.Close)
	c.url = server.URL
	return c
}

func (c *carrier) offer(day, rows string) { c.offerBroken(day, rows, 0) }

func (c *carrier) offerBroken(day, rows string, lostBytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.files["/scans/"+day+".csv"] = scansFile{"scan_id,time,status\n" + rows, lostBytes}
}

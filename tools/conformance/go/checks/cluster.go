package checks

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Cluster is a dedicated one, for checks that stop brokers. The other checks share theirs.
type Cluster struct {
	command *exec.Cmd
	reports *json.Decoder
	log     *bufio.Scanner
	serving struct {
		Kafka, Native string
		Brokers       []struct{ ID, Pid int }
	}
}

// CheckOnOwnCluster runs a check only if CHECKS names it, because it takes long.
func CheckOnOwnCluster(name string, brokers int, settings []string, body func(*Cluster) string) {
	if os.Getenv("CHECKS") == "" {
		return
	}
	together([]check{{name, func() string {
		folder := Must(os.MkdirTemp("", "own-cluster-"))
		defer os.RemoveAll(folder)
		cluster := startCluster(folder, brokers, settings)
		defer cluster.command.Wait()
		// Its brokers end with it.
		defer cluster.command.Process.Kill()
		cluster.waitUntilAllServe()
		return body(cluster)
	}}})
}

func startCluster(folder string, brokers int, settings []string) *Cluster {
	command := exec.Command(os.Getenv("CORELOG"), "cluster", "start", "--brokers", strconv.Itoa(brokers),
		"--data-dir", folder, "--free-ports", "--cores", "1", "--program", os.Getenv("BROKER"), "--format", "json",
		"--set", "journal.file.bytes=4MiB", "--set", "broker.session.timeout.ms=9000")
	for _, setting := range settings {
		command.Args = append(command.Args, "--set", setting)
	}
	// A panic in a client's own goroutine ends this program at once.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	reports, log := Must(command.StdoutPipe()), Must(command.StderrPipe())
	Succeed(command.Start())
	return &Cluster{command: command, reports: json.NewDecoder(reports), log: bufio.NewScanner(log)}
}

func (it *Cluster) waitUntilAllServe() {
	err := it.reports.Decode(&it.serving)
	for err != nil && it.log.Scan() {
		err = fmt.Errorf("%w; %s", err, it.log.Text())
	}
	Succeed(err)
}

// Addresses are those of the brokers, for Kafka's protocol.
func (it *Cluster) Addresses() []string { return strings.Split(it.serving.Kafka, ",") }

// Corelog runs the `corelog` command against the cluster.
func (it *Cluster) Corelog(arguments ...string) {
	command := exec.Command(os.Getenv("CORELOG"), slices.Concat([]string{"--brokers", it.serving.Native}, arguments)...)
	output, err := command.CombinedOutput()
	Require(err == nil, "corelog %v: %v: %s", arguments, err, output)
}

// Restart ends a broker by a signal, and waits until it serves again.
func (it *Cluster) Restart(id int, how syscall.Signal) {
	at := slices.IndexFunc(it.serving.Brokers, func(broker struct{ ID, Pid int }) bool { return broker.ID == id })
	Succeed(syscall.Kill(it.serving.Brokers[at].Pid, how))
	for ended := false; !ended; ended = strings.Contains(it.log.Text(), "has ended") {
		Require(it.log.Scan(), "the whole cluster has ended")
	}
	Succeed(it.command.Process.Signal(syscall.SIGUSR1))
	it.waitUntilAllServe()
}

package checks

import (
	"bufio"
	"encoding/json"
	"errors"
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
func CheckOnOwnCluster(name string, brokers int, settings []string, body func(*Cluster) (string, error)) {
	if os.Getenv("CHECKS") == "" {
		return
	}
	Check(name, func() (string, error) {
		folder, err := os.MkdirTemp("", "own-cluster-")
		if err != nil {
			return "", err
		}
		defer os.RemoveAll(folder)
		cluster, err := startCluster(folder, brokers, settings)
		if err != nil {
			return "", err
		}
		defer cluster.command.Wait()
		// Its brokers end with it.
		defer cluster.command.Process.Kill()
		if err := cluster.waitUntilAllServe(); err != nil {
			return "", err
		}
		return body(cluster)
	})
}

func startCluster(folder string, brokers int, settings []string) (*Cluster, error) {
	command := exec.Command(os.Getenv("CORELOG"), "cluster", "start", "--brokers", strconv.Itoa(brokers),
		"--data-dir", folder, "--free-ports", "--cores", "1", "--program", os.Getenv("BROKER"), "--format", "json",
		"--set", "journal.file.bytes=4MiB", "--set", "broker.session.timeout.ms=9000")
	for _, setting := range settings {
		command.Args = append(command.Args, "--set", setting)
	}
	// A panic in a client's own goroutine ends this program at once.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	reports, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	log, err := command.StderrPipe()
	if err != nil {
		return nil, err
	}
	return &Cluster{command: command, reports: json.NewDecoder(reports), log: bufio.NewScanner(log)}, command.Start()
}

func (it *Cluster) waitUntilAllServe() error {
	err := it.reports.Decode(&it.serving)
	for err != nil && it.log.Scan() {
		err = fmt.Errorf("%w; %s", err, it.log.Text())
	}
	return err
}

// Addresses are those of the brokers, for Kafka's protocol.
func (it *Cluster) Addresses() []string { return strings.Split(it.serving.Kafka, ",") }

// Corelog runs the `corelog` command against the cluster.
func (it *Cluster) Corelog(arguments ...string) error {
	command := exec.Command(os.Getenv("CORELOG"), slices.Concat([]string{"--brokers", it.serving.Native}, arguments)...)
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("corelog %v: %w: %s", arguments, err, output)
	}
	return nil
}

// Restart ends a broker by a signal, and waits until it serves again.
func (it *Cluster) Restart(id int, how syscall.Signal) error {
	at := slices.IndexFunc(it.serving.Brokers, func(broker struct{ ID, Pid int }) bool { return broker.ID == id })
	if err := syscall.Kill(it.serving.Brokers[at].Pid, how); err != nil {
		return err
	}
	for it.log.Scan() {
		if strings.Contains(it.log.Text(), "has ended") {
			return errors.Join(it.command.Process.Signal(syscall.SIGUSR1), it.waitUntilAllServe())
		}
	}
	return errors.New("the whole cluster has ended")
}

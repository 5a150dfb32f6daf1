// Connects many clients to a Kafka port at once, for security.py. Python's TLS is slower than the
// broker's, so it cannot make a storm.
//
// Prints the number of failed attempts when all have logged in, and keeps the connections open
// until it is killed.
package main

import (
	"crypto/hmac"
	"crypto/sha512"
	"crypto/subtle"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	saslHandshake, apiVersions, saslAuthenticate = 17, 18, 36

	mechanism        = "SCRAM-SHA-512"
	reconnectBackoff = time.Second
	attemptTimeout   = 30 * time.Second
)

var (
	address = flag.String("address", "", "of the broker")
	clients = flag.Int("clients", 5000, "how many connect")
	secure  = flag.Bool("secure", false, "trust $SSL_CERT_FILE, and log in as admin with $PASSWORD")

	clientKey     []byte
	clientKeyOnce sync.Once
)

func withLength(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// call returns what follows the error code with which the response begins.
func call(connection net.Conn, api, version byte, body []byte) ([]byte, error) {
	header := []byte{0, api, 0, version, 0, 0, 0, 0, 0xff, 0xff}
	if _, err := connection.Write(withLength(append(header, body...))); err != nil {
		return nil, err
	}
	var head struct {
		Length, CorrelationID int32
		Error                 int16
	}
	if err := binary.Read(connection, binary.BigEndian, &head); err != nil {
		return nil, err
	}
	if head.Error != 0 {
		log.Fatalf("Kafka's API %d returned error %d", api, head.Error)
	}
	response := make([]byte, head.Length-6)
	_, err := io.ReadFull(connection, response)
	return response, err
}

func mac(key, message []byte) []byte {
	hash := hmac.New(sha512.New, key)
	hash.Write(message)
	return hash.Sum(nil)
}

// deriveClientKey runs PBKDF2. A malformed salt or count gives a key that the broker rejects.
func deriveClientKey(salt, iterations string) []byte {
	block, _ := base64.StdEncoding.DecodeString(salt)
	block = append(block, 0, 0, 0, 1)
	salted := make([]byte, sha512.Size)
	for left, _ := strconv.Atoi(iterations); left > 0; left-- {
		block = mac([]byte(os.Getenv("PASSWORD")), block)
		subtle.XORBytes(salted, salted, block)
	}
	return mac(salted, []byte("Client Key"))
}

// logIn follows RFC 5802, without checking the server's signature.
func logIn(connection net.Conn) error {
	if _, err := call(connection, saslHandshake, 1, append([]byte{0, byte(len(mechanism))}, mechanism...)); err != nil {
		return err
	}
	first := fmt.Sprintf("n=admin,r=%032x", rand.Uint64())
	response, err := call(connection, saslAuthenticate, 0, withLength([]byte("n,,"+first)))
	if err != nil {
		return err
	}
	// After an empty error message and a length.
	challenge := string(response[6:])
	fields := strings.Split(challenge, ",")
	clientKeyOnce.Do(func() { clientKey = deriveClientKey(fields[1][2:], fields[2][2:]) })
	storedKey, final := sha512.Sum512(clientKey), "c=biws,"+fields[0]
	proof := mac(storedKey[:], []byte(first+","+challenge+","+final))
	subtle.XORBytes(proof, proof, clientKey)
	final += ",p=" + base64.StdEncoding.EncodeToString(proof)
	_, err = call(connection, saslAuthenticate, 0, withLength([]byte(final)))
	return err
}

// connect returns nil if the attempt has failed.
func connect() net.Conn {
	connection, err := net.DialTimeout("tcp", *address, attemptTimeout)
	if err != nil {
		return nil
	}
	connection.SetDeadline(time.Now().Add(attemptTimeout))
	if *secure {
		host, _, _ := net.SplitHostPort(*address)
		connection = tls.Client(connection, &tls.Config{ServerName: host, CurvePreferences: []tls.CurveID{tls.X25519}})
	}
	if _, err = call(connection, apiVersions, 0, nil); err == nil && *secure {
		err = logIn(connection)
	}
	if err != nil {
		connection.Close()
		return nil
	}
	return connection
}

func main() {
	flag.Parse()
	var failures atomic.Int64
	connected := make(chan net.Conn)
	connections := make([]net.Conn, *clients)
	for range connections {
		go func() {
			connection := connect()
			for ; connection == nil; connection = connect() {
				failures.Add(1)
				time.Sleep(reconnectBackoff)
			}
			connected <- connection
		}()
	}
	for index := range connections {
		connections[index] = <-connected
	}
	fmt.Println("failures:", failures.Load())
	time.Sleep(time.Hour)
	runtime.KeepAlive(connections)
}

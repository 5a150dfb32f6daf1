//! One connection's TLS state: turns records into plaintext and back. No I/O.

use std::{fmt, mem};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rustls::client::UnbufferedClientConnection;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus};
use rustls::{CommonState, Error, InvalidMessage};

use super::context::{ClientCertificate, ClientTrust, TlsContext};

/// The limit on an incomplete record or handshake message.
pub(super) const MAX_INCOMPLETE_BYTES: usize = 64 << 10;

pub(crate) struct Session {
    side: Side,
    /// Ciphertext that rustls has not consumed. It must see these bytes again, as it left them.
    pub(super) received: Vec<u8>,
    /// During the handshake: rustls has not seen all of `received`.
    pub(super) has_new_input: bool,
    pub(super) output: Output,
    is_established: bool,
    /// An error is final.
    pub(super) failure: Option<Error>,
}

enum Side {
    Client(UnbufferedClientConnection),
    Server(UnbufferedServerConnection, ClientTrust),
}

/// What rustls has produced, and neither the reader nor the socket has taken yet.
#[derive(Default)]
pub(super) struct Output {
    plaintext: BytesMut,
    pub(super) unsent: Bytes,
    pub(super) is_peer_closed: bool,
}

/// What to encrypt once all input is processed, and where to.
pub(super) enum Outgoing<'a> {
    Nothing,
    Data(&'a [u8], &'a mut [u8]),
    CloseNotify(&'a mut [u8]),
}

impl Session {
    pub(crate) fn server(
        context: &TlsContext,
        wanted: ClientCertificate,
        bytes_read: &[u8],
    ) -> Result<Self, Error> {
        let (connection, trust) = context.server(wanted)?;
        Ok(Self::new(Side::Server(connection, trust), bytes_read))
    }

    pub(crate) fn client(
        context: &TlsContext,
        host: &str,
        with_certificate: bool,
    ) -> Result<Self, Error> {
        Ok(Self::new(
            Side::Client(context.client(host, with_certificate)?),
            &[],
        ))
    }

    fn new(side: Side, received: &[u8]) -> Self {
        Self {
            side,
            received: received.to_vec(),
            has_new_input: true,
            output: Output::default(),
            is_established: false,
            failure: None,
        }
    }

    pub(super) fn state(&self) -> &CommonState {
        match &self.side {
            Side::Client(connection) => connection,
            Side::Server(connection, _) => connection,
        }
    }

    /// `None` for a client.
    pub(super) fn trust(&self) -> Option<&ClientTrust> {
        match &self.side {
            Side::Client(_) => None,
            Side::Server(_, trust) => Some(trust),
        }
    }

    /// Whether the handshake is complete, and its last message sent.
    pub(super) fn is_established(&self) -> bool {
        self.is_established
    }

    pub(super) fn establish(&mut self) {
        self.is_established = true;
        if let Some(trust) = self.trust() {
            trust.count_handshake(true);
        }
    }

    /// Decrypts `input`, which begins with a copy of `received`, and keeps its incomplete end.
    pub(super) fn decrypt(
        &mut self,
        input: &mut [u8],
        reader: &mut dyn BufMut,
    ) -> Result<(), Error> {
        let (consumed, _) = self.process(input, reader, Outgoing::Nothing)?;
        self.received = input[consumed..].to_vec();
        Ok(())
    }

    /// Processes `received`, then encrypts `outgoing` and returns the ciphertext's length.
    pub(super) fn advance(&mut self, outgoing: Outgoing<'_>) -> Result<usize, Error> {
        let mut input = mem::take(&mut self.received);
        let (consumed, written) = self.process(&mut input, &mut &mut [0_u8; 0][..], outgoing)?;
        self.received = if consumed == 0 {
            input
        } else {
            input[consumed..].to_vec()
        };
        self.has_new_input = false;
        Ok(written)
    }

    /// Returns the bytes consumed of `input`, and those written for `outgoing`.
    fn process(
        &mut self,
        input: &mut [u8],
        reader: &mut dyn BufMut,
        mut outgoing: Outgoing<'_>,
    ) -> Result<(usize, usize), Error> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let mut consumed = 0;
        let error = loop {
            match self.step(&mut input[consumed..], reader, &mut outgoing, &mut consumed) {
                Ok(None) => {}
                Ok(Some(_)) if input.len() - consumed > MAX_INCOMPLETE_BYTES => {
                    break InvalidMessage::HandshakePayloadTooLarge.into();
                }
                Ok(Some(written)) => return Ok((consumed, written)),
                Err(error) => break error,
            }
        };
        // Collect the alert. rustls hands out what it has queued before it looks at any input.
        while self.state().wants_write()
            && self.step(&mut [], reader, &mut Outgoing::Nothing, &mut 0) == Ok(None)
        {}
        Err(self.failure.insert(error).clone())
    }

    fn step(
        &mut self,
        input: &mut [u8],
        reader: &mut dyn BufMut,
        outgoing: &mut Outgoing<'_>,
        consumed: &mut usize,
    ) -> Result<Option<usize>, Error> {
        let output = &mut self.output;
        match &mut self.side {
            Side::Client(it) => {
                output.handle(it.process_tls_records(input), reader, outgoing, consumed)
            }
            Side::Server(it, _) => {
                output.handle(it.process_tls_records(input), reader, outgoing, consumed)
            }
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Some(trust) = self.trust().filter(|_| !self.is_established) {
            trust.count_handshake(false);
        }
    }
}

/// Not derived, which would show plaintext.
impl fmt::Debug for Session {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Session").finish_non_exhaustive()
    }
}

impl Output {
    /// Moves as much of the kept plaintext as fits to `reader`.
    pub(super) fn read(&mut self, reader: &mut impl BufMut) {
        let count = reader.remaining_mut().min(self.plaintext.len());
        if count > 0 {
            reader.put_slice(&self.plaintext[..count]);
            self.plaintext.advance(count);
            if self.plaintext.is_empty() {
                self.plaintext = BytesMut::new();
            }
        }
    }

    pub(super) fn queue(&mut self, ciphertext: &[u8]) {
        if !ciphertext.is_empty() {
            self.unsent = [&self.unsent[..], ciphertext].concat().into();
        }
    }

    /// Returns the length written for `outgoing`, or `None` while rustls has more to do.
    fn handle<Data>(
        &mut self,
        status: UnbufferedStatus<'_, '_, Data>,
        reader: &mut dyn BufMut,
        outgoing: &mut Outgoing<'_>,
        consumed: &mut usize,
    ) -> Result<Option<usize>, Error> {
        *consumed += status.discard;
        match status.state? {
            ConnectionState::ReadTraffic(mut traffic) => {
                while let Some(record) = traffic.next_record().transpose()? {
                    *consumed += record.discard;
                    let fitting = reader.remaining_mut().min(record.payload.len());
                    reader.put_slice(&record.payload[..fitting]);
                    self.plaintext.extend_from_slice(&record.payload[fitting..]);
                }
            }
            ConnectionState::EncodeTlsData(message) => self.queue(&encode(message)?),
            ConnectionState::TransmitTlsData(queued) => queued.done(),
            ConnectionState::PeerClosed => self.is_peer_closed = true,
            ConnectionState::WriteTraffic(mut traffic) => {
                let written = match outgoing {
                    Outgoing::Nothing => Ok(0),
                    Outgoing::Data(data, ciphertext) => traffic.encrypt(data, ciphertext),
                    Outgoing::CloseNotify(ciphertext) => traffic.queue_close_notify(ciphertext),
                };
                return written.map(Some).map_err(|_| Error::EncryptError);
            }
            // The handshake waits for input, or both sides have closed.
            _ if matches!(outgoing, Outgoing::Data(..)) => return Err(Error::EncryptError),
            _ => return Ok(Some(0)),
        }
        Ok(None)
    }
}

fn encode<Data>(mut message: EncodeTlsData<'_, Data>) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    loop {
        match message.encode(&mut bytes) {
            Ok(_) => return Ok(bytes),
            Err(EncodeError::InsufficientSize(it)) => bytes.resize(it.required_size, 0),
            Err(_) => return Err(Error::EncryptError),
        }
    }
}

//! The settings of TLS, authentication and authorization.

macro_rules! append_rows {
    ($($earlier:tt)*) => { broker_table! {
        $($earlier)*

        /// What the ports accept from clients, unless a listener has its own protocol. The default is
        /// PLAINTEXT, except that `listen` takes the protocol of the inter-broker listener.
        "security.protocols" =>
            security_protocols: Option<SecurityProtocols> = None,
            SecurityProtocols::ALLOWED;

        /// Replaces `security.protocols` for Kafka clients.
        "kafka.security.protocols" =>
            kafka_security_protocols: Option<SecurityProtocols> = None,
            SecurityProtocols::ALLOWED;

        /// Whether nodes use TLS with each other. With both, they do if the other node can.
        /// Defaults to what `listen` and the controller listeners use.
        "peer.security.protocols" =>
            peer_security_protocols: Option<SecurityProtocols> = None,
            Allowed::OptionalText("`PLAINTEXT`, `SSL` or both");

        /// The default of `inter.broker.listener.name`.
        "security.inter.broker.protocol" =>
            security_inter_broker_protocol: SecurityProtocol = SecurityProtocol::Plaintext,
            SecurityProtocol::ALLOWED;

        /// This node's private key and certificate chain, as PEM, PKCS#12 or JKS. Reloaded when it
        /// changes, like the other `ssl.` files.
        "ssl.keystore.location" =>
            ssl_keystore_location: Option<PathBuf> = None,
            Allowed::OptionalText("the path of a file");

        /// Opens a PKCS#12 or JKS keystore.
        "ssl.keystore.password" =>
            ssl_keystore_password: Option<Secret> = None,
            Allowed::OptionalText("a password");

        /// Need not be set, because the broker detects the keystore's format.
        "ssl.keystore.type" =>
            ssl_keystore_type: Option<String> = Some("JKS".to_owned()),
            Allowed::OptionalText("`PEM`, `PKCS12`, `JKS`");

        /// The certificate chain, in place of `ssl.keystore.location`.
        "ssl.keystore.certificate.chain" =>
            ssl_keystore_certificate_chain: Option<Secret> = None,
            Allowed::OptionalText("PEM text");

        /// The private key of `ssl.keystore.certificate.chain`.
        "ssl.keystore.key" =>
            ssl_keystore_key: Option<Secret> = None,
            Allowed::OptionalText("PEM text");

        /// The private key as PEM, if it has a file of its own.
        "ssl.key.location" =>
            ssl_key_location: Option<PathBuf> = None,
            Allowed::OptionalText("the path of a file");

        /// Decrypts the private key. Defaults to `ssl.keystore.password`.
        "ssl.key.password" =>
            ssl_key_password: Option<Secret> = None,
            Allowed::OptionalText("a password");

        /// The authorities of clients and other nodes, or their own certificates, as PEM, PKCS#12
        /// or JKS.
        "ssl.truststore.location" =>
            ssl_truststore_location: Option<PathBuf> = None,
            Allowed::OptionalText("the path of a file");

        /// Opens a PKCS#12 truststore, and checks a JKS one for damage.
        "ssl.truststore.password" =>
            ssl_truststore_password: Option<Secret> = None,
            Allowed::OptionalText("a password");

        /// Need not be set, like `ssl.keystore.type`.
        "ssl.truststore.type" =>
            ssl_truststore_type: Option<String> = Some("JKS".to_owned()),
            Allowed::OptionalText("`PEM`, `PKCS12`, `JKS`");

        /// The trusted certificates, in place of `ssl.truststore.location`.
        "ssl.truststore.certificates" =>
            ssl_truststore_certificates: Option<Secret> = None,
            Allowed::OptionalText("PEM text");

        /// Empty: another node's certificate need not name the host that was dialled.
        "ssl.endpoint.identification.algorithm" =>
            ssl_endpoint_identification_algorithm: Option<String> = Some("https".to_owned()),
            Allowed::OptionalText("`https`");

        /// Whether a renewed certificate may drop names that this node does not advertise.
        "ssl.allow.san.changes" =>
            ssl_allow_san_changes: bool = false,
            Allowed::Boolean;

        /// Whether clients that use `SSL` present a certificate.
        "ssl.client.auth" =>
            ssl_client_auth: ClientAuth = ClientAuth::None,
            ClientAuth::ALLOWED;

        /// Turns a certificate's subject into a user name, as in Kafka.
        "ssl.principal.mapping.rules" =>
            ssl_principal_mapping_rules: String = "DEFAULT".to_owned(),
            Allowed::Text("`RULE:pattern/replacement/[LU]` or `DEFAULT`, separated by commas");

        /// Restricts the TLS versions.
        "ssl.enabled.protocols" =>
            ssl_enabled_protocols: Option<String> = None,
            Allowed::OptionalText("`TLSv1.2`, `TLSv1.3` or both");

        /// Restricts the cipher suites, which are those with AES-GCM or ChaCha20 and forward
        /// secrecy.
        "ssl.cipher.suites" =>
            ssl_cipher_suites: Option<String> = None,
            Allowed::OptionalText("IANA names, separated by commas");

        /// The mechanisms of the ports that use SASL. May be empty if each has its own.
        "sasl.enabled.mechanisms" =>
            sasl_enabled_mechanisms: SaslMechanisms = SaslMechanisms::default(),
            SaslMechanisms::ALLOWED;

        /// A JAAS file with users for PLAIN: Kafka's `-Djava.security.auth.login.config`.
        "sasl.jaas.file" =>
            sasl_jaas_file: Option<PathBuf> = None,
            Allowed::OptionalText("the path of a file");

        /// The largest request of a client that has yet to authenticate.
        "sasl.server.max.receive.size" =>
            sasl_server_max_receive_size: ByteSize = ByteSize::kib(64),
            Allowed::bytes(ByteSize::kib(1), ByteSize::mib(16));

        /// Where the keys that sign OAUTHBEARER tokens are published.
        "sasl.oauthbearer.jwks.endpoint.url" =>
            sasl_oauthbearer_jwks_endpoint_url: Option<String> = None,
            Allowed::OptionalText("an `https:` or `file:` URL");

        /// How often those keys are fetched again.
        "sasl.oauthbearer.jwks.endpoint.refresh.ms" =>
            sasl_oauthbearer_jwks_endpoint_refresh: Duration = Duration::from_secs(3600),
            Allowed::millis(1_000, i32::MAX as u64);

        /// If set, the keys' URL must be one of these, and may then be an `http:` URL.
        "sasl.oauthbearer.allowed.urls" =>
            sasl_oauthbearer_allowed_urls: Option<String> = None,
            Allowed::OptionalText("URLs, separated by commas");

        /// The `iss` claim that a token must have.
        "sasl.oauthbearer.expected.issuer" =>
            sasl_oauthbearer_expected_issuer: Option<String> = None,
            Allowed::OptionalText("a text");

        /// A token's `aud` claim must have one of these.
        "sasl.oauthbearer.expected.audience" =>
            sasl_oauthbearer_expected_audience: Option<String> = None,
            Allowed::OptionalText("names, separated by commas");

        /// Whether the expected issuer may be left out, which accepts any or none.
        "sasl.oauthbearer.allow.unverified.issuer" =>
            sasl_oauthbearer_allow_unverified_issuer: bool = false,
            Allowed::Boolean;

        /// Whether the expected audience may be left out, which accepts any or none.
        "sasl.oauthbearer.allow.unverified.audience" =>
            sasl_oauthbearer_allow_unverified_audience: bool = false,
            Allowed::Boolean;

        /// The claim that holds the user name.
        "sasl.oauthbearer.sub.claim.name" =>
            sasl_oauthbearer_sub_claim_name: String = "sub".to_owned(),
            Allowed::Text("a name");

        /// How far the clock of a token's issuer may differ from the broker's.
        "sasl.oauthbearer.clock.skew.seconds" =>
            sasl_oauthbearer_clock_skew_seconds: u32 = 30,
            Allowed::integer(0, 86_400);

        /// A SASL client must authenticate again within this time (KIP-368). 0: only before its
        /// token expires.
        "connections.max.reauth.ms" =>
            connections_max_reauth: Duration = Duration::ZERO,
            Allowed::millis(0, i64::MAX as u64);

        /// The delay of the response to a failed authentication.
        "connection.failed.authentication.delay.ms" =>
            connection_failed_authentication_delay: Duration = Duration::from_millis(100),
            Allowed::millis(0, 600_000);

        /// Users to create at startup, if the cluster has none.
        "users.initial.file" =>
            users_initial_file: Option<PathBuf> = None,
            Allowed::OptionalText("the path of a file");

        /// Which of Kafka's ACLs, SCRAM users and quotas are imported. `auto` imports them all along
        /// with new topics, and holds those topics back unless every ACL will be enforced. `all`
        /// imports them even without a new topic. `partial` is like `all`, but holds no topic back for
        /// an ACL that cannot be stored or is not enforced.
        "import.security" =>
            import_security: ImportSecurity = ImportSecurity::Auto,
            ImportSecurity::ALLOWED;

        /// The principals that no ACL restricts.
        "super.users" =>
            super_users: Option<String> = None,
            Allowed::OptionalText("`User:NAME`, separated by semicolons");

        /// Whether a resource without any ACL is open to everybody.
        "allow.everyone.if.no.acl.found" =>
            allow_everyone_if_no_acl_found: bool = false,
            Allowed::Boolean;

        /// Enforces ACLs even if `listen` accepts PLAINTEXT, until `corelog acl mode` sets a mode.
        "authorizer.class.name" =>
            authorizer_class_name: Option<String> = None,
            Allowed::OptionalText("the full name of Kafka's `StandardAuthorizer`");

        /// The audit log. If not set, its lines go to the broker's log.
        "audit.file" =>
            audit_file: Option<PathBuf> = None,
            Allowed::OptionalText("the path of a file");
    } };
}

pub(super) use append_rows;

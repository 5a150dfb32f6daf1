//! DescribeQuotas and AlterQuotas. A failure is an error frame.

use flatbuffers::{FlatBufferBuilder, WIPOffset};

use crate::native::table::{Table, fields};
use crate::native::{DecodeError, tables};
use crate::security::{QuotaEntity, QuotaKey, QuotaName, QuotaValue};

fields! {
    /// Lists client quotas.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct DescribeQuotasRequest: DescribeQuotasRequestArgs {}

    /// All client quotas.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct DescribeQuotasResponse: DescribeQuotasResponseArgs {
        /// Sorted by entity.
        pub quotas: Vec<QuotaDescription>,
    }

    /// One quota.
    #[non_exhaustive]
    pub struct QuotaDescription: QuotaDescriptionArgs {
        /// Whom it limits.
        pub entity: QuotaEntity,
        /// What it limits.
        pub key: QuotaKey,
        /// The limit on each broker.
        pub value: QuotaValue,
    }

    /// Sets and removes quotas atomically.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct AlterQuotasRequest: AlterQuotasRequestArgs {
        /// Applied in order.
        pub quotas: Vec<QuotaAlteration>,
    }

    /// A change to one quota.
    #[non_exhaustive]
    pub struct QuotaAlteration: QuotaAlterationArgs {
        /// Whom it limits.
        pub entity: QuotaEntity,
        /// What it limits.
        pub key: QuotaKey,
        /// `None` removes the quota.
        pub value: Option<QuotaValue>,
    }

    /// The changes are in force.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct AlterQuotasResponse: AlterQuotasResponseArgs {}
}

fields! { impl QuotaEntity: QuotaEntityArgs { user, client_id, ip, } }

impl QuotaDescription {
    /// A quota with these fields.
    pub fn new(entity: QuotaEntity, key: QuotaKey, value: QuotaValue) -> Self {
        Self { entity, key, value }
    }
}

impl QuotaAlteration {
    /// A change with these fields.
    pub fn new(entity: QuotaEntity, key: QuotaKey, value: Option<QuotaValue>) -> Self {
        Self { entity, key, value }
    }
}

impl Table for QuotaName {
    type Stored<'a> = tables::QuotaName<'a>;

    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> WIPOffset<Self::Stored<'a>> {
        let name = self.name().map(|name| builder.create_string(name));
        tables::QuotaName::create(builder, &tables::QuotaNameArgs { name })
    }

    fn read(table: Self::Stored<'_>) -> Result<Self, DecodeError> {
        Ok(Self::new(table.name()))
    }
}

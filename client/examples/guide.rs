// The program of the guide on the first page of this crate's documentation: it takes orders and bills them.
//
//     cargo run -p corelog-client --example guide -- 127.0.0.1:9190

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use corelog_client::{
    Admin, ClientConfig, Concurrency, ConsumerRecord, GroupConsumer, NewTopic, Producer,
    ProducerRecord,
};
use tokio::sync::Semaphore;

type Failure = Box<dyn std::error::Error + Send + Sync>;

const ORDERS: u32 = 1_000;
const CUSTOMERS: u32 = 10;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let servers = std::env::args().nth(1).ok_or("usage: guide HOST:PORT")?;
    let bill = take_and_bill_orders(&servers).await?;
    for (customer, apples) in bill {
        println!("{customer}: {apples} apples");
    }
    Ok(())
}

/// Produces all orders, consumes them in a group, and returns each customer's orders.
pub(crate) async fn take_and_bill_orders(servers: &str) -> Result<BTreeMap<String, u64>, Failure> {
    let config = ClientConfig::new().set("bootstrap.servers", servers);
    create_topic(&config).await?;
    take_orders(&config).await?;
    bill_orders(&config).await
}

async fn create_topic(config: &ClientConfig) -> Result<(), Failure> {
    let admin = Admin::new(config).await?;
    let orders = NewTopic {
        name: "orders".to_owned(),
        partitions: Some(3),
        replication_factor: None,
        configs: Vec::new(),
    };
    // The call as a whole may fail, and so may each topic.
    for created in admin.create_topics(&[orders]).await? {
        created?;
    }
    Ok(())
}

async fn take_orders(config: &ClientConfig) -> Result<(), Failure> {
    let producer = Producer::new(config).await?;
    let mut deliveries = Vec::new();
    for number in 0..ORDERS {
        let customer = format!("customer-{}", number % CUSTOMERS);
        let apples = (number / CUSTOMERS + 1).to_string();
        // Orders of one customer go to one partition, and stay in this order.
        let order = ProducerRecord::to("orders").key(&customer).value(&apples);
        deliveries.push(producer.send(order).await?);
    }
    for delivery in deliveries {
        // The order is now durable, and is in the log exactly once.
        delivery.await?;
    }
    producer.close(Duration::from_secs(30)).await?;
    Ok(())
}

async fn bill_orders(config: &ClientConfig) -> Result<BTreeMap<String, u64>, Failure> {
    let config = config
        .clone()
        .set("group.id", "billing")
        .set("auto.offset.reset", "earliest");
    let mut consumer = GroupConsumer::new(&config).await?;
    consumer.subscribe(["orders"])?;
    let (bill, billed) = (Mutex::new(BTreeMap::new()), Semaphore::new(0));
    // At least once: after a crash an order may be billed again, but none is skipped.
    let handler = async |order: ConsumerRecord| {
        let customer = String::from_utf8(order.key.unwrap_or_default().into())?;
        let apples: u64 = str::from_utf8(&order.value.unwrap_or_default())?.parse()?;
        let mut bill = bill.lock().map_err(|_| "a handler has panicked")?;
        *bill.entry(customer).or_default() += apples;
        billed.add_permits(1);
        Ok(())
    };
    // A service would stop at a signal instead.
    let stop = async { drop(billed.acquire_many(ORDERS).await) };
    // Up to eight customers at a time, and each customer's orders one after the other.
    consumer
        .run_until(stop, Concurrency::in_key_order(8), handler)
        .await?;
    consumer.close().await?;
    Ok(bill.into_inner()?)
}

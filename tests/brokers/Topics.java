import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/// Topics SERVER CODEC...: creates a topic that the broker compresses for each codec, and commits a transaction to it.
void main(String[] arguments) throws Exception {
    Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "transactional.id", "test");
    try (Admin admin = Admin.create(settings);
            var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
        producer.initTransactions();
        producer.beginTransaction();
        for (String codec : List.of(arguments).subList(1, arguments.length)) {
            var topic = new NewTopic("syncline-" + codec + "-commits", 1, (short) 1);
            admin.createTopics(List.of(topic.configs(Map.of("compression.type", codec)))).all().get();
            producer.send(new ProducerRecord<>(topic.name(), "foreign"));
        }
        producer.commitTransaction();
    }
}

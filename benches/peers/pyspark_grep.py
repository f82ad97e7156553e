import peer


def main(spark, inputs, output):
    lines = spark.read.text(inputs).where("contains(value, 'xu') and contains(value, 'qo')")
    lines.where("value rlike 'xu[a-z]*qo'").write.text(output)


peer.spark(main)

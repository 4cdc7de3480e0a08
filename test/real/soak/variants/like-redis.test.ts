import '../../../tools/all-variants.ts'
import '../../slow/bullmq/like-redis.test.ts'

with steps as (
    select s_suppkey, s_acctbal as low, lead(s_acctbal) over (order by s_acctbal, s_suppkey) as high
    from supplier
)
select s_suppkey, count(*) as customers from customer join steps on c_acctbal >= low and c_acctbal < high
group by s_suppkey
